import { parseMounts } from '../../../base/mountinfo.ts';
import type { Resources } from '../../../model/service-model.ts';

export interface CgroupLayout {
  readonly version: 1 | 2;
  /** Mount point of the hierarchy of each controller. */
  readonly folders: ReadonlyMap<string, string>;
}

export interface CgroupPlan {
  /** Created in this order. */
  readonly folders: readonly string[];
  /** Enables controllers for child groups. Errors are ignored: they show when a limit is set. */
  readonly delegations: readonly { readonly path: string; readonly value: string }[];
  readonly limits: readonly {
    readonly path: string;
    readonly value: string;
    readonly option: string;
  }[];
  readonly procs: readonly string[];
  /** A file with a line `oom_kill N`. */
  readonly oomEvents?: string;
  /** Requested limits without a controller. */
  readonly unsupported: readonly string[];
}

/** The groups of host tasks are below this one. */
export const CGROUP_PARENT = 'shoal';
const CONTROLLERS = ['cpu', 'cpuacct', 'memory', 'pids'];
const OOM_EVENTS = { 1: 'memory.oom_control', 2: 'memory.events' };
const PERIOD_US = 100_000;
const QUOTA_US_MIN = 1000;
const UNLIMITED_V1 = '-1';

/**
 * Parses `/proc/self/mountinfo`. Version 1 is used if it has any of the needed controllers: a controller is never in
 * both versions.
 *
 * @param unifiedControllers Reads `cgroup.controllers` in the version 2 hierarchy.
 */
export function cgroupLayoutOf(
  mountinfo: string,
  unifiedControllers: (folder: string) => string,
): CgroupLayout | undefined {
  const folders = new Map<string, string>();
  let unified: string | undefined;
  for (const { root, target, type, superOptions } of parseMounts(mountinfo)) {
    if (root !== '/') continue;
    if (type === 'cgroup2') unified ??= target;
    if (type !== 'cgroup') continue;
    for (const name of superOptions) {
      if (CONTROLLERS.includes(name) && !folders.has(name)) folders.set(name, target);
    }
  }
  if (folders.size > 0) return { version: 1, folders };
  if (unified === undefined) return undefined;
  for (const name of unifiedControllers(unified).split(/\s+/)) {
    if (CONTROLLERS.includes(name)) folders.set(name, unified);
  }
  // Without controllers the group still tracks the processes.
  if (folders.size === 0) folders.set('', unified);
  return { version: 2, folders };
}

/**
 * The control groups and limits of a task.
 *
 * @param parent Folder below the root of each hierarchy, without a leading slash.
 */
export function cgroupPlanOf(
  layout: CgroupLayout | undefined,
  parent: string,
  task: string,
  resources: Resources | undefined,
): CgroupPlan {
  const settings = settingsOf(resources, layout?.version ?? 2);
  if (layout === undefined) {
    const unsupported = [...new Set(settings.filter((s) => s.isLimit).map((s) => s.option))];
    return { folders: [], delegations: [], limits: [], procs: [], unsupported };
  }
  const roots = [...new Set(layout.folders.values())];
  const own = (root: string) => `${root}/${parent}/${task}`;
  const unsupported = new Set<string>();
  const limits: CgroupPlan['limits'][number][] = [];
  for (const { controller, file, value, option, isLimit } of settings) {
    const root = layout.folders.get(controller);
    if (root !== undefined) limits.push({ path: `${own(root)}/${file}`, value, option });
    else if (isLimit) unsupported.add(option);
  }
  const memory = layout.folders.get('memory');
  return {
    folders: roots.flatMap((root) => [`${root}/${parent}`, own(root)]),
    delegations: layout.version === 2 ? delegationsOf(layout, parent) : [],
    limits,
    procs: roots.map((root) => `${own(root)}/cgroup.procs`),
    ...(memory === undefined ? {} : { oomEvents: `${own(memory)}/${OOM_EVENTS[layout.version]}` }),
    unsupported: [...unsupported],
  };
}

/**
 * Returns the file with the line `oom_kill N` for a host task or a container. Version 2 counts the groups below too.
 *
 * @param groups The text of `/proc/PID/cgroup` for its first process. That of a host task is outside the task's group.
 */
export function findOomEvents(
  layout: CgroupLayout | undefined,
  taskId: string,
  containerId: string,
  groups: string,
): string | undefined {
  const root = layout?.folders.get('memory');
  if (layout === undefined || root === undefined) return undefined;
  const controller = layout.version === 2 ? '' : 'memory';
  const line = groups.split('\n').find((one) => one.split(':')[1]?.split(',').includes(controller));
  const names = line?.slice(line.indexOf('/')).split('/') ?? [];
  const own = names.findLastIndex((name) => name.includes(containerId));
  if (own < 0) return cgroupPlanOf(layout, CGROUP_PARENT, taskId, {}).oomEvents;
  const path = (layout.version === 2 ? names.slice(0, own + 1) : names).join('/');
  return `${root}${path}/${OOM_EVENTS[layout.version]}`;
}

function delegationsOf(layout: CgroupLayout, parent: string): CgroupPlan['delegations'] {
  const names = layout.folders
    .keys()
    .filter((name) => name !== '')
    .toArray();
  const [root] = layout.folders.values();
  // One write each, so that an unavailable controller does not affect the others.
  return [`${root}`, `${root}/${parent}`].flatMap((folder) =>
    names.map((name) => ({ path: `${folder}/cgroup.subtree_control`, value: `+${name}` })),
  );
}

interface Setting {
  readonly controller: string;
  readonly file: string;
  readonly value: string;
  /** Option of the service, as shown in the log. */
  readonly option: string;
  /** `false` for hints such as reservations, which are dropped silently if unsupported. */
  readonly isLimit: boolean;
}

function settingsOf(resources: Resources | undefined, version: 1 | 2): Setting[] {
  const limits = resources?.limits;
  const settings: Setting[] = [];
  const add = (controller: string, file: string, value: string, option: string, isLimit = true) =>
    settings.push({ controller, file, value, option, isLimit });

  if (limits?.nanoCpus) {
    const quota = Math.max(QUOTA_US_MIN, Math.round((limits.nanoCpus / 1e9) * PERIOD_US));
    if (version === 2) add('cpu', 'cpu.max', `${quota} ${PERIOD_US}`, 'limit-cpu');
    else {
      add('cpu', 'cpu.cfs_period_us', `${PERIOD_US}`, 'limit-cpu');
      add('cpu', 'cpu.cfs_quota_us', `${quota}`, 'limit-cpu');
    }
  }
  if (limits?.pids && limits.pids > 0) {
    add('pids', 'pids.max', `${limits.pids}`, 'limit-pids');
  }
  const low = resources?.reservations?.memoryBytes;
  if (low) {
    const file = version === 2 ? 'memory.low' : 'memory.soft_limit_in_bytes';
    add('memory', file, `${low}`, 'reserve-memory', false);
  }
  const memory = limits?.memoryBytes;
  if (memory) {
    // Docker's default: as much swap as memory.
    const swap = resources?.swapBytes ?? memory;
    if (version === 2) {
      add('memory', 'memory.max', `${memory}`, 'limit-memory');
      add('memory', 'memory.swap.max', swap < 0 ? 'max' : `${swap}`, 'memory-swap', false);
    } else {
      const both = swap < 0 ? UNLIMITED_V1 : `${memory + swap}`;
      add('memory', 'memory.limit_in_bytes', `${memory}`, 'limit-memory');
      add('memory', 'memory.memsw.limit_in_bytes', both, 'memory-swap', false);
    }
  }
  const swappiness = resources?.memorySwappiness;
  if (swappiness !== undefined && swappiness >= 0 && version === 1) {
    add('memory', 'memory.swappiness', `${swappiness}`, 'memory-swappiness', false);
  }
  return settings;
}
