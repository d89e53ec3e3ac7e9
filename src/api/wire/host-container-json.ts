import { spanText } from '../../base/docker-units.ts';
import {
  type ContainerPort,
  inspectedPortsJson,
  listedPortsJson,
} from '../../model/container-ports.ts';
import type { TaskId } from '../../model/swarm-model.ts';
import type { TaskProcess, TaskRun, TaskStats } from '../../model/task-process.ts';
import { formatTimeMs, TIME_ZERO } from './time.ts';

const STATUS = { prepared: 'created', running: 'running', exited: 'exited' } as const;

function statusText(container: HostContainer, nowMs: number): string {
  const { state, startedAtMs, finishedAtMs = startedAtMs, exitCode = 0, health } = container;
  if (state === 'prepared') return 'Created';
  const sinceMs = (state === 'exited' ? finishedAtMs : startedAtMs) ?? nowMs;
  const since = spanText(Math.max(0, nowMs - sinceMs));
  if (state === 'exited') return `Exited (${exitCode}) ${since} ago`;
  return health === 'none'
    ? `Up ${since}`
    : `Up ${since} (${health === 'starting' ? 'health: starting' : health})`;
}

/** An entry of `GET /containers/json`. */
export function hostContainerJson(container: HostContainer, nowMs: number) {
  const { id, name, image, command, createdAtMs, labels, state, ports = [] } = container;
  return {
    Id: id,
    Names: [`/${name}`],
    Image: image,
    // If it equalled `Image`, the CLI would take the name for an image id and truncate it.
    ImageID: '',
    Command: command.join(' '),
    Created: Math.floor(createdAtMs / 1000),
    Ports: listedPortsJson(ports),
    Labels: labels,
    State: STATUS[state],
    Status: statusText(container, nowMs),
    HostConfig: { NetworkMode: 'default' },
    NetworkSettings: { Networks: {} },
    Health: { Status: container.health, FailingStreak: 0 },
    Mounts: [],
  };
}

/** `GET /containers/{id}/json` */
export function hostInspectJson(container: HostContainer) {
  const { id, name, image, command, env, labels, state, pid, createdAtMs } = container;
  return {
    Id: id,
    Created: formatTimeMs(createdAtMs),
    Path: command[0] ?? '',
    Args: command.slice(1),
    State: {
      Status: STATUS[state],
      Running: state === 'running',
      Paused: false,
      Restarting: false,
      OOMKilled: container.oomKilled ?? false,
      Dead: false,
      Pid: pid,
      ExitCode: container.exitCode ?? 0,
      Error: container.error ?? '',
      StartedAt: formatTimeMs(container.startedAtMs ?? 0),
      FinishedAt: formatTimeMs(container.finishedAtMs ?? 0),
      ...(container.health === 'none'
        ? {}
        : { Health: { Status: container.health, FailingStreak: 0, Log: [] } }),
    },
    Image: image,
    Name: `/${name}`,
    RestartCount: 0,
    Driver: '',
    Platform: 'linux',
    MountLabel: '',
    ProcessLabel: '',
    AppArmorProfile: '',
    ExecIDs: null,
    HostConfig: { NetworkMode: 'default', LogConfig: { Type: 'shoal', Config: {} } },
    GraphDriver: { Data: null, Name: '' },
    Mounts: [],
    Config: {
      Hostname: '',
      Tty: container.tty,
      OpenStdin: false,
      AttachStdin: false,
      AttachStdout: false,
      AttachStderr: false,
      Env: env,
      Cmd: command,
      Image: image,
      Labels: labels,
    },
    NetworkSettings: { Ports: inspectedPortsJson(container.ports ?? []), Networks: {} },
  };
}

/**
 * @param stats Absent for a task that does not run: all values are zero, as in Docker.
 * @param before The previous sample, for the CPU percentage; without one the CLI shows 0 %.
 */
export function hostStatsJson(
  { id, name }: Pick<HostContainer, 'id' | 'name'>,
  stats: TaskStats | undefined,
  before: TaskStats | undefined,
  cpuCount: number,
) {
  const cpu = (of: TaskStats | undefined) => ({
    cpu_usage: {
      total_usage: Number(of?.cpuNs ?? 0n),
      usage_in_kernelmode: Number(of?.cpuSystemNs ?? 0n),
      usage_in_usermode: Number((of?.cpuNs ?? 0n) - (of?.cpuSystemNs ?? 0n)),
    },
    // CPU time of the whole host, idle time included.
    system_cpu_usage: of === undefined ? 0 : Math.round(of.atMs * 1e6 * cpuCount),
    online_cpus: cpuCount,
    throttling_data: { periods: 0, throttled_periods: 0, throttled_time: 0 },
  });
  return {
    os_type: 'linux',
    read: stats === undefined ? TIME_ZERO : formatTimeMs(stats.atMs),
    preread: before === undefined ? TIME_ZERO : formatTimeMs(before.atMs),
    pids_stats: { current: stats?.pids ?? 0, limit: stats?.pidsLimit },
    blkio_stats: {},
    num_procs: 0,
    storage_stats: {},
    cpu_stats: cpu(stats),
    precpu_stats: cpu(before),
    memory_stats: {
      usage: stats?.memoryBytes ?? 0,
      max_usage: stats?.memoryMaxBytes ?? 0,
      stats: {},
      limit: stats?.memoryLimitBytes ?? 0,
    },
    name: `/${name}`,
    id,
  };
}

const pad = (value: number) => String(Math.floor(value)).padStart(2, '0');

const formatCpuTime = (ms: number) =>
  [ms / 3_600_000, (ms / 60_000) % 60, (ms / 1000) % 60].map(pad).join(':');

/** `GET /containers/{id}/top`, with the columns of `ps -ef`. */
export function hostTopJson(processes: readonly TaskProcess[]) {
  return {
    Titles: ['UID', 'PID', 'PPID', 'C', 'STIME', 'TTY', 'TIME', 'CMD'],
    Processes: processes.map((one) => [
      String(one.uid),
      String(one.pid),
      String(one.parentPid),
      '0',
      formatTimeMs(one.startedAtMs).slice(11, 16),
      one.tty,
      formatCpuTime(one.cpuMs),
      one.command,
    ]),
  };
}

/** A task of the host runtime, as a container. */
export interface HostContainer extends TaskRun {
  /** 64 hexadecimal digits. */
  readonly id: string;
  readonly taskId: TaskId;
  readonly name: string;
  readonly image: string;
  readonly command: readonly string[];
  readonly env: readonly string[];
  readonly tty: boolean;
  /** Published on the node, in publish mode `host`. */
  readonly ports?: readonly ContainerPort[];
  readonly createdAtMs: number;
  /** `finishedAtMs` is absent if the time is unknown: workers do not store it. */
  readonly finishedAtMs?: number;
}
