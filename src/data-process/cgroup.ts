/**
 * Gives the data process a higher CPU weight under systemd with cgroup v2 (ADR 92).
 *
 * With the `cpu` controller, `shoal.service` weighs as much as one container, whatever the nice values inside it.
 * `CPUWeight` on the unit would also favour backups and log writers, and would not count against host tasks, which are
 * outside `system.slice`. So the data process gets its own top-level cgroup, where it also stays while the unit is stopped.
 */

import { mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { attempt } from '../base/attempt.js';
import { readOrEmpty } from '../base/io/read-or-empty.js';
import { countCgroupPrograms } from '../dataplane/kernel/index.js';

const MOUNT = '/sys/fs/cgroup';
const NETWORK_CGROUP = 'shoal-network';
const DEFAULT_WEIGHT = '100';
/** Roughly the weight of nice -10. */
const WEIGHT = '1000';

/** The first word of each control file if the operator has set nothing. A disabled controller has no files. */
const DEFAULTS = {
  'cpu.weight': DEFAULT_WEIGHT,
  'cpu.idle': '0',
  'cpu.max': 'max',
  'cpuset.cpus': '',
  'cpuset.mems': '',
  'memory.min': '0',
  'memory.low': '0',
  'memory.high': 'max',
  'memory.max': 'max',
  'memory.swap.max': 'max',
  'pids.max': 'max',
};

/**
 * systemd implements `IPAddressDeny`, `IPAccounting`, `RestrictNetworkInterfaces`, `DeviceAllow` and `SocketBindDeny`
 * as eBPF programs on these hooks (`enum bpf_attach_type`), which have no control files.
 */
const FILTER_HOOKS = { ingress: 0, egress: 1, device: 6, bind4: 8, bind6: 9 };

const readWords = (...path: string[]) => readOrEmpty(join(...path)).split(/\s/);

/** Returns this process's cgroup v2 path if it runs in `shoal.service`. */
export function findServiceCgroup(): string | undefined {
  return /^0::(.*\/shoal\.service)$/m.exec(readOrEmpty('/proc/self/cgroup'))?.[1];
}

const hasFilter = (directory: string): boolean =>
  Object.values(FILTER_HOOKS).some((hook) => attempt(() => countCgroupPrograms(directory, hook)));

function hasResourceSettings(mount: string, cgroup: string): boolean {
  if (cgroup === '/') return false;
  const isSet = Object.entries(DEFAULTS).some(([file, unset]) => {
    const [value] = readWords(mount, cgroup, file);
    return value !== '' && value !== unset;
  });
  return isSet || hasFilter(join(mount, cgroup)) || hasResourceSettings(mount, dirname(cgroup));
}

/**
 * Moves a data process or standby to the weighted cgroup; its later children start there. If the operator has set
 * resource controls on the unit or its slices, or a positive `Nice`, the process moves into the unit instead, so that
 * they apply to it. Best effort: the hierarchy may be read-only, or the process gone.
 */
export function placeInCgroup(
  pid: number,
  agent: { readonly cgroup: string; readonly nice: number },
  mount = MOUNT,
): void {
  // Without the controller, nice values and autogroups already take effect.
  if (!readWords(mount, 'cgroup.subtree_control').includes('cpu')) return;
  attempt(() => {
    const staysInUnit = agent.nice > 0 || hasResourceSettings(mount, agent.cgroup);
    const directory = staysInUnit ? join(mount, agent.cgroup) : createNetworkCgroup(mount);
    writeFileSync(join(directory, 'cgroup.procs'), String(pid));
  });
}

/** Keeps a weight that the operator has changed. */
function createNetworkCgroup(mount: string): string {
  const directory = join(mount, NETWORK_CGROUP);
  mkdirSync(directory, { recursive: true });
  const weight = join(directory, 'cpu.weight');
  if (readFileSync(weight, 'utf8').trim() === DEFAULT_WEIGHT) writeFileSync(weight, WEIGHT);
  return directory;
}

/** Does nothing while the cgroup has processes. */
export function removeNetworkCgroup(): void {
  attempt(() => rmdirSync(join(MOUNT, NETWORK_CGROUP)));
}
