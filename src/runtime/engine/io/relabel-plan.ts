import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { readLabel } from '../../../model/labels.ts';
import { RELABEL_LABEL } from '../../../model/relabel.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import type { Confinement } from '../wire/inspect-json.ts';

/** Policies define the MCS categories c0 to c1023. */
const CATEGORIES = 1024;

export interface RelabelPlan {
  /** A source without a level is shared by all containers. */
  readonly sources: readonly { readonly path: string; readonly level: string | undefined }[];
  /** The task, with the level that its private sources require. */
  readonly task: RuntimeTask;
}

/**
 * An engine gives each container a random pair of categories. With `:Z`, a new replica would then take the files from
 * the running ones, so all tasks of a service get one pair, which is derived from its name.
 */
function deriveLevel(service: string): string {
  const hash = createHash('sha256').update(service).digest();
  const first = hash.readUInt32BE(0) % CATEGORIES;
  const second = (first + 1 + (hash.readUInt32BE(4) % (CATEGORIES - 1))) % CATEGORIES;
  return `s0:c${Math.min(first, second)},c${Math.max(first, second)}`;
}

/** Decides what `:z` and `:Z` mean for a task on a node that confines containers. */
export function planRelabelling(task: RuntimeTask): RelabelPlan {
  const { mounts = [], labels = {}, privileges } = task.container;
  const modes = readLabel(RELABEL_LABEL, labels);
  const context = (privileges?.['SELinuxContext'] ?? {}) as { Disable?: boolean; Level?: string };
  // An unconfined task can use the files as they are.
  if (modes === undefined || context.Disable || task.isPrivileged) return { sources: [], task };
  const own =
    context.Level || deriveLevel(task.labels['com.docker.swarm.service.name'] ?? task.name);
  const sources = mounts.flatMap(({ type, source = '', target }) =>
    type === 'bind' && source.startsWith('/') && modes.has(target)
      ? { path: source, level: modes.get(target) === 'Z' ? own : undefined }
      : [],
  );
  if (sources.every(({ level }) => level === undefined)) return { sources, task };
  const withLevel = { ...privileges, SELinuxContext: { ...context, Level: own } };
  return { sources, task: { ...task, container: { ...task.container, privileges: withLevel } } };
}

/** Returns the sources of a created container's `:Z` mounts, with the level that the container got. */
export function listPrivateSources({
  ProcessLabel,
  Config,
  HostConfig,
  Mounts,
}: Confinement): { readonly path: string; readonly level: string }[] {
  // A context is `user:role:type:level`, and a level may contain a colon.
  const level = ProcessLabel.split(':').slice(3).join(':');
  if (level === '' || HostConfig.Privileged) return [];
  // Engines normalize the targets.
  const targets = [...(readLabel(RELABEL_LABEL, Config.Labels) ?? [])].flatMap(([target, mode]) =>
    mode === 'Z' ? posix.resolve(target) : [],
  );
  return Mounts.flatMap(({ Type, Source: path, Destination }) =>
    Type === 'bind' && targets.includes(posix.resolve(Destination)) ? { path, level } : [],
  );
}
