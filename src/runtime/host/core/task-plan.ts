import type { DescriptorLimits } from '../../../base/descriptor-limits.ts';
import { DEFAULT_HOST_USER } from '../../../model/host-image.ts';
import { RECOVERED_MS } from '../../../model/restart-delay.ts';
import type { ContainerSpec } from '../../../model/service-model.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import { rejected } from '../../core/runtime-error.ts';
import { signalOf } from '../../core/signals.ts';
import { hasNul, type PlanRecord } from '../wire/plan.ts';
import { ALL_CAPABILITIES, capabilitiesOf } from './capabilities.ts';
import type { CgroupPlan } from './cgroups.ts';
import {
  CLONE_NEWIPC,
  CLONE_NEWNET,
  CLONE_NEWNS,
  CLONE_NEWUTS,
  RLIMIT_DATA,
  RLIMIT_NOFILE,
  RLIMITS,
} from './linux.ts';
import { logOptionsOf } from './log-options.ts';
import type { CommandRecord, LimitRecord, TaskRecord } from './task-record.ts';
import { checkMapped } from './user-namespace.ts';
import { resolveUser } from './users.ts';
import { type ViewFacts, viewPlanOf } from './view.ts';

const PATH_DEFAULT = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** Limit on the number of a command's arguments, and of its environment variables. */
export const STRINGS_MAX = 4000;
/** The kernel's limit for one argument or variable. */
const STRING_BYTES_MAX = 131_071;
/** Supplementary groups; the same limit as in `native/plan.h`. */
const GROUPS_MAX = 64;
const HOSTNAME_BYTES_MAX = 64;
const OOM_SCORE_MAX = 1000;
/** A longer log moves from memory to the disk. */
const MEMORY_LOG_BYTES_MAX = 65_536;

export interface HostRuntimeFacts extends ViewFacts {
  /** Present if `folder` is in memory: the parent of the task's folder on disk. */
  readonly diskParent?: string;
  readonly passwd: string;
  readonly group: string;
  readonly signals: Readonly<Record<string, number>>;
  readonly hostname: string;
  /** Default descriptor limits of tasks; absent: those of the agent. */
  readonly descriptors?: DescriptorLimits;
}

/** @throws RuntimeError RUNTIME_REJECTED for an option that the host runtime does not support. */
export function taskPlanOf(
  task: RuntimeTask,
  containerId: string,
  cgroups: CgroupPlan,
  facts: HostRuntimeFacts,
) {
  const { container } = task;
  const hostname = hostnameOf(task, containerId, facts);
  const command = {
    ...commandOf(chooseUser(task, facts), hostname, facts),
    ...(task.isPrivileged && { capabilities: ALL_CAPABILITIES.toString(16) }),
    limits: limitsOf(task, cgroups, facts.descriptors),
  };
  const log = logOptionsOf(task.logDriver);
  const stopSignal = signalOf(container.stopSignal ?? 'SIGTERM', facts.signals);
  if (stopSignal === undefined) throw rejected(`invalid signal: ${container.stopSignal}`);
  checkPrivileges(container.privileges);
  const namespaces =
    CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWIPC | (task.network === 'host' ? 0 : CLONE_NEWNET);

  const settings: PlanRecord[] = [
    ['D', facts.folder],
    ['N', `${namespaces}`],
    ['H', hostname],
    ['I', container.init === false ? '0' : '1'],
    ...commandRecords(command),
    ...cgroups.procs.map((path): PlanRecord => ['G', path]),
  ];
  if (facts.diskParent !== undefined) {
    const limits = [RECOVERED_MS / 1000, MEMORY_LOG_BYTES_MAX, task.attempt?.mayComplete ? 1 : 0];
    settings.push(['K', facts.diskParent, task.id, ...limits.map(String)]);
  }
  if (container.tty === true) settings.push(['T', '24', '80']);
  if (log !== undefined) settings.push(['L', `${log.fileBytesMax}`, `${log.filesMax}`]);
  if (cgroups.oomEvents !== undefined) settings.push(['O', cgroups.oomEvents]);
  const score = container.oomScoreAdj;
  if (score !== undefined) {
    if (!Number.isInteger(score) || Math.abs(score) > OOM_SCORE_MAX) {
      throw rejected(`invalid value for oom-score-adj, range is [-1000, 1000]: ${score}`);
    }
    settings.push(['S', `${score}`]);
  }
  const record: TaskRecord = {
    id: task.id,
    name: task.name,
    containerId,
    labels: task.labels,
    network: task.network,
    log: log ?? null,
    stopSignal,
    ...(container.health === undefined ? {} : { health: container.health }),
    cgroups: { folders: cgroups.folders, procs: cgroups.procs },
    ...(task.hasDefaultUser && command.uid !== 0 && { hasDefaultUser: true }),
    command,
  };
  return { record, records: [...settings, ...viewPlanOf(task, facts, record)], hostname };
}

/** A rootless lab may have no user but its root, which is an unprivileged account of the machine. */
function chooseUser(task: RuntimeTask, { userNamespace }: HostRuntimeFacts): ContainerSpec {
  const { container } = task;
  const [uid = 0, gid = 0] = DEFAULT_HOST_USER.split(':').map(Number);
  const isUnmapped = task.hasDefaultUser && checkMapped(userNamespace, uid, [gid]) !== undefined;
  return isUnmapped ? { ...container, user: '0' } : container;
}

function hostnameOf(task: RuntimeTask, containerId: string, facts: HostRuntimeFacts): string {
  const wanted = task.container.hostname;
  if (wanted === undefined || wanted === '') {
    return task.network === 'host' ? facts.hostname : containerId.slice(0, 12);
  }
  if (wanted.length > HOSTNAME_BYTES_MAX || !/^[\w.-]+$/.test(wanted)) {
    throw rejected(`invalid hostname: ${wanted}`);
  }
  return wanted;
}

function commandOf(
  container: ContainerSpec,
  hostname: string,
  facts: HostRuntimeFacts,
): Omit<CommandRecord, 'limits'> {
  const argv = [...(container.command ?? []), ...(container.args ?? [])];
  if (argv.length === 0 || argv[0] === '') {
    throw rejected('no command specified: the image host runs the command given after it');
  }
  const identity = resolveUser(
    container.user ?? '',
    container.groups ?? [],
    facts.passwd,
    facts.group,
    facts.userNamespace,
  );
  if (typeof identity === 'string') throw rejected(identity);
  if (identity.groups.length > GROUPS_MAX)
    throw rejected(`a user can have at most ${GROUPS_MAX} groups`);
  const capabilities = capabilitiesOf(
    container.capabilityAdd ?? [],
    container.capabilityDrop ?? [],
  );
  if (typeof capabilities === 'string') throw rejected(`invalid capability: ${capabilities}`);
  const env = environmentOf(
    [
      `PATH=${PATH_DEFAULT}`,
      `HOSTNAME=${hostname}`,
      `HOME=${identity.home}`,
      ...(container.tty === true ? ['TERM=xterm'] : []),
    ],
    container.env ?? [],
  );
  const cwd = container.dir === undefined || container.dir === '' ? '/' : container.dir;
  if (!cwd.startsWith('/')) {
    throw rejected(`the working directory '${cwd}' is invalid, it needs to be an absolute path`);
  }
  for (const [name, list] of [
    ['a command', argv],
    ['an environment', env],
  ] as const) {
    if (list.length > STRINGS_MAX)
      throw rejected(`${name} can have at most ${STRINGS_MAX} entries`);
    if (list.some((text) => hasNul(text) || text.length > STRING_BYTES_MAX)) {
      throw rejected(`${name} has an entry that is too long or contains a NUL`);
    }
  }
  return {
    argv,
    env,
    cwd,
    uid: identity.uid,
    gid: identity.gid,
    groups: identity.groups,
    capabilities: capabilities.toString(16),
    noNewPrivileges: container.privileges?.['NoNewPrivileges'] === true,
  };
}

/** Later entries replace earlier ones of the same name; a name without `=` removes the variable. */
export function environmentOf(base: readonly string[], changes: readonly string[]): string[] {
  const values = new Map<string, string>();
  for (const entry of [...base, ...changes]) {
    const at = entry.indexOf('=');
    if (at < 0) values.delete(entry);
    else values.set(entry.slice(0, at), entry);
  }
  return [...values.values()];
}

/** Settings of a command, either the task's own or one of `exec`. */
export function commandRecords(command: CommandRecord): PlanRecord[] {
  return [
    ...command.argv.map((argument): PlanRecord => ['A', argument]),
    ...command.env.map((entry): PlanRecord => ['E', entry]),
    ['W', command.cwd],
    ['U', `${command.uid}`, `${command.gid}`],
    ...command.groups.map((group): PlanRecord => ['V', `${group}`]),
    ['C', command.capabilities],
    ['P', command.noNewPrivileges ? '1' : '0'],
    ...command.limits.map(
      ({ resource, soft, hard }): PlanRecord => ['R', `${resource}`, `${soft}`, `${hard}`],
    ),
  ];
}

function limitsOf(
  task: RuntimeTask,
  cgroups: CgroupPlan,
  descriptors: DescriptorLimits | undefined,
): LimitRecord[] {
  const limits = (task.container.ulimits ?? []).map(({ name, soft, hard }): LimitRecord => {
    const resource = RLIMITS.indexOf(name);
    if (resource < 0) throw rejected(`invalid ulimit type: ${name}`);
    if (hard !== -1 && (soft > hard || soft === -1)) {
      throw rejected(
        `ulimit soft limit must be less than or equal to hard limit: ${soft} > ${hard}`,
      );
    }
    return { resource, soft, hard };
  });
  if (descriptors !== undefined && limits.every(({ resource }) => resource !== RLIMIT_NOFILE)) {
    limits.push({ resource: RLIMIT_NOFILE, ...descriptors });
  }
  const memory = task.resources?.limits?.memoryBytes;
  if (memory !== undefined && cgroups.unsupported.includes('limit-memory')) {
    // Weaker than a control group: applies to each process separately, and only to its data segment.
    limits.push({ resource: RLIMIT_DATA, soft: memory, hard: memory });
  }
  return limits;
}

function checkPrivileges(privileges: ContainerSpec['privileges']): void {
  if (privileges === undefined) return;
  const seccomp =
    (privileges['Seccomp'] as { Mode?: string } | null | undefined)?.Mode ?? 'default';
  if (seccomp === 'custom') throw rejected('the host runtime does not support seccomp profiles');
  const selinux = privileges['SELinuxContext'] as { Disable?: boolean } | null | undefined;
  if (selinux && selinux.Disable !== true) {
    throw rejected('the host runtime does not support SELinux contexts');
  }
  const credentials = privileges['CredentialSpec'];
  if (credentials) throw rejected('credential specs are only supported on Windows');
}
