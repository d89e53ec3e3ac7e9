/** Comparisons of specs. */
import { familiarImageName } from './image-name.ts';
import { RESTART_DELAY_MS } from './restart-delay.ts';
import type {
  ConfigReference,
  ContainerSpec,
  EndpointSpec,
  NetworkTarget,
  RestartPolicy,
  ServiceSpec,
  TaskSpec,
} from './service-model.ts';

const NAMES_MAX = 24;
const NAME_CHARS_MAX = 100;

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

interface Settings {
  readonly spec?: object;
  readonly joinTokens?: object;
  readonly registryAuth?: string;
  readonly job?: { readonly iteration: number };
}

/** Returns the names of the settings in which two versions of an object differ. A label is `labels.KEY`. */
export function listChangedSettings(before: Settings, after: Settings): string[] {
  // Most changes are of an object's status.
  const hasSpecs = before.spec !== after.spec;
  const [old, now] = [settingsOf(before, hasSpecs), settingsOf(after, hasSpecs)];
  const names = [...new Set([...now.keys(), ...old.keys()])]
    .sort((a, b) => rankOf(a) - rankOf(b))
    .filter((key) => canonicalJson(old.get(key)) !== canonicalJson(now.get(key)))
    .map((key) => key.slice(0, NAME_CHARS_MAX));
  const more = names.length - NAMES_MAX;
  return more > 0 ? [...names.slice(0, NAMES_MAX), `and ${more} more`] : names;
}

/** Many labels must hide neither another setting nor one of Shoal's labels. */
const rankOf = (name: string) => (/^\w+\.shoal\./.test(name) ? 1 : name.includes('.') ? 2 : 0);

function settingsOf({ spec, joinTokens, registryAuth, job }: Settings, hasSpec: boolean) {
  const own = hasSpec && spec && ('task' in spec ? flattenService(spec as ServiceSpec) : spec);
  const all = { ...own, joinTokens, registryAuth, run: job?.iteration };
  const settings = new Map<string, unknown>();
  for (const [key, value] of Object.entries(all)) {
    const name = COMPOSE_NAMES[key] ?? key.replace(/[A-Z]/g, (one) => `_${one.toLowerCase()}`);
    if (!name.endsWith('labels')) settings.set(name, value);
    else
      for (const [label, text] of Object.entries(value ?? {}))
        if (key !== 'labels' || !DERIVED_LABEL.test(label)) settings.set(`${name}.${label}`, text);
  }
  return settings;
}

function flattenService({ task, endpoint, ...service }: ServiceSpec): object {
  const { container, ...rest } = normalTask(task);
  const containerLabels = container.labels;
  return { ...container, ...service, ...rest, endpoint: normalEndpoint(endpoint), containerLabels };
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

/** Clients write equal specs differently: docker adds `:latest` and empty privileges, and sorts ports. */
export function normalTask({ container, restart, networks, ...rest }: TaskSpec) {
  return {
    ...rest,
    container: normalContainer(container),
    restart: normalRestart(restart),
    networks: networks?.map(normalNetwork),
  };
}

export function normalEndpoint(endpoint: EndpointSpec | undefined): object {
  return { mode: endpoint?.mode ?? 'vip', ports: endpoint?.ports?.map(canonicalJson).sort() };
}

function normalContainer(container: ContainerSpec) {
  const { image, privileges, mounts, secrets, configs, ulimits } = container;
  const { capabilityAdd, capabilityDrop } = container;
  return {
    ...container,
    image: familiarImageName(image),
    privileges: Object.fromEntries(
      Object.entries(privileges ?? {}).filter(([, value]) => value !== null && value !== false),
    ),
    mounts: mounts?.map(canonicalJson).sort(),
    secrets: secrets?.map(canonicalJson).sort(),
    configs: configs?.map(normalConfig).map(canonicalJson).sort(),
    ulimits: ulimits?.map(canonicalJson).sort(),
    capabilityAdd: capabilityAdd?.map(normalCapability).sort(),
    capabilityDrop: capabilityDrop?.map(normalCapability).sort(),
  };
}

/** A relative target starts at the root folder. */
function normalConfig({ file, ...rest }: ConfigReference): object {
  return { ...rest, file: file && { ...file, name: file.name.replace(/^\//, '') } };
}

function normalCapability(name: string): string {
  const upper = name.toUpperCase();
  return upper === 'ALL' || upper.startsWith('CAP_') ? upper : `CAP_${upper}`;
}

function normalRestart(restart: RestartPolicy | undefined): object {
  const { condition = 'any', delayMs = RESTART_DELAY_MS, maxAttempts, windowMs } = restart ?? {};
  return {
    condition,
    delayMs,
    maxAttempts: maxAttempts || undefined,
    windowMs: windowMs || undefined,
  };
}

function normalNetwork({ aliases, ...rest }: NetworkTarget): object {
  return { ...rest, aliases: [...new Set(aliases)].sort() };
}
