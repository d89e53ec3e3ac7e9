/** Comparisons of service specs. Rules of the store depend on them, so their results must never change. */
import type { ServiceSpec } from './service-model.js';

/** Deployments derive these labels from other settings. */
const DERIVED_LABEL = /^(?:com\.docker\.stack\.image$|shoal\.stack\.)/;

/** The names that a compose file has for fields of a spec, where they differ by more than case. */
const COMPOSE_NAMES: Readonly<Record<string, string>> = {
  command: 'entrypoint',
  args: 'command',
  env: 'environment',
  dir: 'working_dir',
  mounts: 'volumes',
  health: 'healthcheck',
  hosts: 'extra_hosts',
  stopGracePeriodMs: 'stop_grace_period',
  mode: 'replicas',
  endpoint: 'ports',
  update: 'update_config',
  rollback: 'rollback_config',
};

/** Returns the names of the settings in which two specs differ. */
export function listChangedFields(before: ServiceSpec, after: ServiceSpec): string[] {
  const [old, now] = [settingsOf(before), settingsOf(after)];
  return Object.keys({ ...now, ...old })
    .filter((key) => canonicalJson(old[key]) !== canonicalJson(now[key]))
    .map((key) => COMPOSE_NAMES[key] ?? key.replace(/[A-Z]/g, (one) => `_${one.toLowerCase()}`));
}

function settingsOf({ task, labels, ...service }: ServiceSpec): Record<string, unknown> {
  const { container, ...rest } = task;
  const own = Object.entries(labels).filter(([name]) => !DERIVED_LABEL.test(name));
  return { ...container, ...service, ...rest, labels: [Object.fromEntries(own), container.labels] };
}

export const isSameSpec = (a: ServiceSpec, b: ServiceSpec): boolean =>
  canonicalJson(a) === canonicalJson(b);

/**
 * Returns whether a repeated spec has no effect on a service. Otherwise it runs a job again, resumes a paused update, or
 * clears the status of a rollback, which docker's CLI would take for the result of its own update.
 */
export function ignoresRepeat(
  updateState: string | undefined,
  job: { readonly schedule?: object | undefined } | undefined,
): boolean {
  const isOrderly = [undefined, 'updating', 'completed'].includes(updateState);
  return isOrderly && (job === undefined || job.schedule !== undefined);
}

/** JSON with sorted keys, without empty objects, empty lists and absent fields. */
export function canonicalJson(value: unknown): string {
  return JSON.stringify(compact(value)) ?? '';
}

function compact(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value))
    return value.length === 0 ? undefined : value.map((one) => compact(one) ?? null);
  const entries = Object.entries(value)
    .map(([key, one]) => [key, compact(one)] as const)
    .filter(([, one]) => one !== undefined)
    .sort(([a], [b]) => (a < b ? -1 : 1));
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}
