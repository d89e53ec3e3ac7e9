import { cleanPath, isBelow, parentOf } from '../../../base/paths.ts';
import { sysctlPath, UNPRIVILEGED_SYSCTLS } from '../../../model/network-sysctls.ts';
import type { FileTarget, Mount } from '../../../model/service-model.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { failed, rejected } from '../../core/runtime-error.ts';
import type { PlanRecord } from '../wire/plan.ts';
import {
  MS_BIND,
  MS_NODEV,
  MS_NOEXEC,
  MS_NOSUID,
  MS_PRIVATE,
  MS_RDONLY,
  MS_REC,
  MS_REMOUNT,
  MS_SLAVE,
} from './linux.ts';
import type { CommandRecord, TaskRecord } from './task-record.ts';
import { checkMapped, formatPingGroupRange, type UserNamespace } from './user-namespace.ts';

/** The mount namespace of a task, as steps of its plan. */

const QUIET = MS_NOSUID | MS_NODEV | MS_NOEXEC;

const MOUNTS_MAX = 128;
const SECRETS_FOLDER = '/run/secrets';

/** `shared` and `rshared` are left out, because mounts of a task must not reach the host. */
const PROPAGATION: Readonly<Record<string, number>> = {
  private: MS_PRIVATE,
  rprivate: MS_PRIVATE | MS_REC,
  slave: MS_SLAVE,
  rslave: MS_SLAVE | MS_REC,
};

/** Hidden and read-only paths as in Docker. */
const MASKED_FILES: readonly string[] = [
  '/proc/kcore',
  '/proc/keys',
  '/proc/latency_stats',
  '/proc/timer_list',
  '/proc/sched_debug',
  '/proc/sysrq-trigger',
];
const MASKED_FOLDERS = ['/proc/acpi', '/proc/asound', '/proc/scsi'];
const READ_ONLY_FOLDERS = ['/proc/sys', '/proc/irq', '/proc/bus', '/proc/fs'];

/**
 * The task shares the host's `/dev`, so that it sees devices that are plugged in later. Programs that are given one of
 * these as a pid file or an output file may delete or replace it. A mount point can be neither, so each is bound onto
 * itself.
 */
const PROTECTED_DEVICES = ['null', 'zero', 'full', 'random', 'urandom', 'tty'].map(
  (name) => `/dev/${name}`,
);

/** Sockets through which libc would use the host's resolver instead of `resolv.conf`. */
const RESOLVER_SOCKETS = ['/run/nscd/socket', '/run/systemd/resolve/io.systemd.Resolve'];

/** What tasks see only through a mount. */
export interface HiddenPaths {
  /** Appear empty. */
  readonly folders: readonly string[];
  /** Files and sockets: appear absent, also after they are created or replaced. */
  readonly files: readonly string[];
}

export interface ViewFacts {
  /** The task's folder, with the files `hosts`, `resolv.conf`, `hostname` and the empty folders `root` and `private`. */
  readonly folder: string;
  /** Names in the host's root directory. */
  readonly rootEntries: ReadonlySet<string>;
  /** Their folders exist and are named without links; none lies in another. */
  readonly hidden: HiddenPaths;
  /** Present if only some ids exist, as in a rootless lab. */
  readonly userNamespace?: UserNamespace | undefined;
  /** Returns a volume's directory, creating it if necessary. */
  readonly volumeFolder: (mount: Mount, user: VolumeUser) => string;
}

export type VolumeUser = Pick<TaskRecord, 'hasDefaultUser'> & {
  readonly command: Pick<CommandRecord, 'uid' | 'gid'>;
};

/** Collects steps. Sources are opened before any mount, so their paths are the host's, and what is hidden can be a source. */
class ViewPlan {
  readonly #sources: PlanRecord[] = [];
  readonly #steps: PlanRecord[] = [];
  /** Targets of the user's mounts. Mount points inside them are created in the mounted source. */
  readonly #targets: string[] = [];
  #count = 0;

  records(before: readonly PlanRecord[]): readonly PlanRecord[] {
    return [...before, ...this.#sources, ...this.#steps];
  }

  step(...record: PlanRecord): void {
    this.#steps.push(record);
  }

  /** @param kind `d` for a folder, `f` for a file, `@N` for the type of that source. */
  mountPoint(target: string, kind: string): void {
    const isInside = this.#targets.some((known) => isBelow(target, known));
    this.step(isInside ? 'k' : 'p', target, kind);
  }

  addTarget(target: string): void {
    this.#targets.push(target);
  }

  /** @returns The name of the source in `m` steps. */
  source(path: string, isRecursive: boolean): string {
    const index = this.#count++;
    this.#sources.push(['o', `${index}`, path, isRecursive ? '1' : '0']);
    return `@${index}`;
  }

  /** Opens a source that earlier steps create. */
  lateSource(path: string): string {
    const index = this.#count++;
    this.step('o', `${index}`, path, '0');
    return `@${index}`;
  }

  /** Replaces a file of the host with one of the task's folder. */
  bindFile(path: string, target: string): void {
    const source = this.source(path, false);
    this.mountPoint(target, 'f');
    this.step('m', target, source, '', `${MS_BIND}`, '');
  }
}

export function viewPlanOf(
  task: RuntimeTask,
  facts: ViewFacts,
  user: VolumeUser,
): readonly PlanRecord[] {
  const { container } = task;
  const plan = new ViewPlan();
  const mounts = [...(container.mounts ?? []), ...deviceMounts(task)]
    .map((mount) => ({ ...mount, target: targetOf(mount) }))
    .sort((a, b) => a.target.split('/').length - b.target.split('/').length);
  if (mounts.length > MOUNTS_MAX) throw rejected(`a task can have at most ${MOUNTS_MAX} mounts`);
  const files = filesOf(task, facts);

  // The task sees later mounts of the host, but not the other way round.
  const before: PlanRecord[] = [
    ['m', '/', 'none', '', `${MS_REC | MS_SLAVE}`, ''],
    ['x', 'nsfs'],
    ...facts.hidden.files.map((path): PlanRecord => ['h', path]),
  ];
  const targets = [...mounts.map((m) => m.target), ...files.map((f) => f.target)];
  // The kernel detaches a mount over a file when the host replaces that file, as each restart does with a socket. So the
  // task gets a copy of the file's folder without it.
  const covered = new Set(facts.hidden.files.map(parentOf));
  const isRootCovered =
    covered.delete('/') ||
    targets.some((target) => !facts.rootEntries.has(target.split('/')[1] ?? ''));
  if (isRootCovered) before.push(['q', `${facts.folder}/root`]);
  // Before the task's folder is hidden.
  const mountFiles = writeFiles(plan, files, `${facts.folder}/private`);
  for (const folder of facts.hidden.folders)
    plan.step('m', folder, 'shoal', 'tmpfs', `${QUIET | MS_RDONLY}`, 'mode=755');
  if (container.readOnly === true) {
    plan.step('a', '/', '1', `${MS_RDONLY}`);
    // Writable until the mount points in it are made.
    if (isRootCovered) plan.step('m', '/', 'none', '', `${MS_REMOUNT | MS_BIND}`, '');
  }
  for (const folder of covered) plan.step('c', folder);
  kernelFiles(plan, task);
  plan.bindFile(`${facts.folder}/hosts`, '/etc/hosts');
  plan.bindFile(`${facts.folder}/hostname`, '/etc/hostname');
  if (task.network !== 'host' || container.dns !== undefined) {
    plan.bindFile(`${facts.folder}/resolv.conf`, '/etc/resolv.conf');
    for (const socket of RESOLVER_SOCKETS)
      plan.step('m', socket, '/dev/null', '', `${MS_BIND}`, '', 'optional');
  }
  for (const mount of mounts) userMount(plan, mount, facts, user);
  mountFiles();
  sysctls(plan, task, facts);
  if (container.readOnly === true) plan.step('z', 'made mount points');
  processFiles(plan, task);
  return plan.records(before);
}

/** The task sees the host's devices, so only one that gets another path needs a mount. */
function deviceMounts({ devices = [] }: RuntimeTask): Mount[] {
  return devices
    .filter(({ source, target }) => source !== target)
    .map(({ source, target }) => ({ type: 'bind', source, target }));
}

function kernelFiles(plan: ViewPlan, task: RuntimeTask): void {
  const readOnly = task.isPrivileged ? 0 : MS_RDONLY;
  if (task.network !== 'host') {
    plan.step('u', 'lo');
    // sysfs shows the network interfaces of the namespace in which it was mounted, so the task needs its own.
    plan.step('m', '/sys', 'sysfs', 'sysfs', `${QUIET | readOnly}`, '', 'optional');
  } else if (!task.isPrivileged) {
    plan.step('a', '/sys', '1', `${MS_RDONLY}`, 'optional');
  }
  if (!task.isPrivileged) maskFolder(plan, '/sys/firmware');
  for (const path of PROTECTED_DEVICES)
    plan.step('m', path, path, '', `${MS_BIND}`, '', 'optional');
  plan.step('m', '/dev/shm', 'shm', 'tmpfs', `${QUIET}`, 'mode=1777,size=64m', 'optional');
  plan.step('m', '/dev/mqueue', 'mqueue', 'mqueue', `${QUIET}`, '', 'optional');
}

/** `/proc` belongs to a PID namespace, and each run has its own: these steps are repeated for each run. */
function processFiles(plan: ViewPlan, task: RuntimeTask): void {
  plan.step('y', 'each run');
  plan.step('m', '/proc', 'proc', 'proc', `${QUIET}`, '');
  if (task.isPrivileged) return;
  for (const path of MASKED_FILES)
    plan.step('m', path, '/dev/null', '', `${MS_BIND}`, '', 'optional');
  for (const path of MASKED_FOLDERS) maskFolder(plan, path);
  for (const path of READ_ONLY_FOLDERS) {
    plan.step('m', path, path, '', `${MS_BIND | MS_REC}`, '', 'optional');
    plan.step('a', path, '1', `${MS_RDONLY}`, 'optional');
  }
}

function maskFolder(plan: ViewPlan, path: string): void {
  plan.step('m', path, 'shoal', 'tmpfs', `${MS_RDONLY}`, 'size=0', 'optional');
}

function targetOf(mount: Mount): string {
  const target = cleanPath(mount.target);
  if (!mount.target.startsWith('/')) {
    throw rejected(`invalid mount target, must be an absolute path: ${mount.target}`);
  }
  if (target === '/')
    throw rejected(`invalid mount target: the root directory cannot be a mount target`);
  return target;
}

function userMount(plan: ViewPlan, mount: Mount, facts: ViewFacts, user: VolumeUser): void {
  const { target } = mount;
  switch (mount.type) {
    case 'bind': {
      if (!mount.source?.startsWith('/')) {
        throw rejected(
          `invalid bind mount source, must be an absolute path: ${mount.source ?? ''}`,
        );
      }
      bind(plan, mount, cleanPath(mount.source), mount.bind?.nonRecursive !== true);
      break;
    }
    case 'volume':
      bind(plan, mount, facts.volumeFolder(mount, user), false);
      break;
    case 'tmpfs': {
      const { sizeBytes, mode } = mount.tmpfs ?? {};
      const options = [
        `mode=${(mode ?? 0o1777).toString(8)}`,
        ...(sizeBytes === undefined ? [] : [`size=${sizeBytes}`]),
        ...tmpfsOptions(mount).filter((option) => TMPFS_OWNER.test(option)),
      ];
      const flags = (mount.readOnly === true ? MS_RDONLY : 0) | tmpfsFlags(mount);
      plan.mountPoint(target, 'd');
      plan.step('m', target, 'tmpfs', 'tmpfs', `${flags}`, options.join(','));
      break;
    }
    default:
      throw rejected(`mounts of type ${mount.type} are not supported by the host runtime`);
  }
  plan.addTarget(target);
}

const TMPFS_OWNER = /^[ug]id=\d+$/;

const tmpfsOptions = ({ tmpfs }: Mount) => (tmpfs?.options ?? []).map((one) => one.join('='));

function tmpfsFlags(mount: Mount): number {
  const options = new Set(tmpfsOptions(mount));
  const known = new Set(['exec', 'noexec', 'suid', 'nosuid', 'dev', 'nodev']);
  const unknown = options
    .values()
    .find((option) => !known.has(option) && !TMPFS_OWNER.test(option));
  if (unknown !== undefined) throw rejected(`invalid tmpfs option: ${unknown}`);
  return (
    (options.has('exec') ? 0 : MS_NOEXEC) |
    (options.has('suid') ? 0 : MS_NOSUID) |
    (options.has('dev') ? 0 : MS_NODEV)
  );
}

function bind(plan: ViewPlan, mount: Mount, path: string, isRecursive: boolean): void {
  const source = plan.source(path, isRecursive);
  const recursion = isRecursive ? MS_REC : 0;
  plan.mountPoint(mount.target, source);
  plan.step('m', mount.target, source, '', `${MS_BIND | recursion}`, '');
  const wanted = mount.bind?.propagation ?? '';
  const propagation = wanted === '' ? MS_PRIVATE | MS_REC : PROPAGATION[wanted];
  if (propagation === undefined) {
    throw rejected(
      `propagation mode ${wanted} is not supported by the host runtime: use private, slave or rslave`,
    );
  }
  plan.step('m', mount.target, 'none', '', `${propagation}`, '');
  if (mount.readOnly === true) {
    const isDeep = isRecursive && mount.bind?.readOnlyNonRecursive !== true;
    plan.step('a', mount.target, isDeep ? '1' : '0', `${MS_RDONLY}`);
  }
}

/** A secret or config. */
type TaskFile = FileTarget & { readonly target: string; readonly data: Uint8Array };

function filesOf(task: RuntimeTask, { userNamespace }: ViewFacts): readonly TaskFile[] {
  const files: TaskFile[] = [];
  for (const { file, secretId, secretName } of task.container.secrets ?? []) {
    const data = task.secrets.get(secretId);
    if (data === undefined) throw failed(`the data of secret ${secretName} is missing`);
    if (file === undefined) continue;
    const target = file.name.startsWith('/') ? file.name : `${SECRETS_FOLDER}/${file.name}`;
    files.push({ ...file, target: cleanPath(target), data });
  }
  for (const { file, configId, configName, runtime } of task.container.configs ?? []) {
    if (runtime === true || file === undefined) continue;
    const data = task.configs.get(configId);
    if (data === undefined) throw failed(`the data of config ${configName} is missing`);
    files.push({ ...file, target: cleanPath(`/${file.name}`), data });
  }
  for (const { target, uid, gid } of files) {
    if (target === '/')
      throw rejected('a secret or config cannot be mounted at the root directory');
    if (!/^\d+$/.test(uid) || !/^\d+$/.test(gid)) {
      throw rejected(`owner of ${target}: uid and gid must be numbers`);
    }
    const unmapped = checkMapped(userNamespace, Number(uid), [Number(gid)]);
    if (unmapped !== undefined) throw rejected(`owner of ${target}: ${unmapped}`);
  }
  return files;
}

/**
 * Writes all files to one tmpfs, from which they are bind-mounted to their targets.
 *
 * @returns Adds the bind mounts; to be called after the user's mounts.
 */
function writeFiles(plan: ViewPlan, files: readonly TaskFile[], folder: string): () => void {
  if (files.length === 0) return () => {};
  // The bind mounts inherit these flags. As in a container, a file's mode decides whether it is executable.
  plan.step('m', folder, 'shoal', 'tmpfs', `${MS_NOSUID | MS_NODEV}`, 'mode=700');
  const sources = files.map(({ uid, gid, mode, data }, i) => {
    plan.step('f', `${folder}/${i}`, (mode & 0o7777).toString(8), uid, gid, data);
    return plan.lateSource(`${folder}/${i}`);
  });
  return () => {
    files.forEach(({ target }, i) => {
      plan.mountPoint(target, 'f');
      plan.step('m', target, sources[i] ?? '', '', `${MS_BIND}`, '');
      plan.step('a', target, '0', `${MS_RDONLY}`);
    });
  };
}

/** Sysctls of the IPC namespace. Sysctls without a namespace would change the host. */
const IPC_SYSCTLS = new Set([
  'kernel.msgmax',
  'kernel.msgmnb',
  'kernel.msgmni',
  'kernel.sem',
  'kernel.shmall',
  'kernel.shmmax',
  'kernel.shmmni',
  'kernel.shm_rmid_forced',
]);

function sysctls(plan: ViewPlan, task: RuntimeTask, { userNamespace }: ViewFacts): void {
  if (task.network !== 'host') {
    const defaults = {
      ...UNPRIVILEGED_SYSCTLS,
      ...(userNamespace && { 'net.ipv4.ping_group_range': formatPingGroupRange(userNamespace) }),
    };
    for (const [name, value] of Object.entries(defaults))
      plan.step('w', sysctlPath(name), value, 'optional');
  }
  for (const [name, value] of Object.entries(task.container.sysctls ?? {})) {
    const isNet = name.startsWith('net.');
    if (!isNet && !IPC_SYSCTLS.has(name) && !name.startsWith('fs.mqueue.')) {
      throw rejected(`sysctl "${name}" is not in a separate kernel namespace`);
    }
    if (isNet && task.network === 'host') {
      throw rejected(`sysctl "${name}" not allowed in host network namespace`);
    }
    if (!/^[\w.\-/*]+$/.test(name) || name.includes('..'))
      throw rejected(`invalid sysctl: ${name}`);
    // With slashes as separators, names can contain dots: `net/ipv4/conf/eth0.100`.
    const path = name.includes('/') ? name : name.replaceAll('.', '/');
    plan.step('w', `/proc/sys/${path}`, value);
  }
}
