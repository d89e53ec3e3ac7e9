import * as z from 'zod';
import type { Health } from '../../../model/service-model.ts';
import type { TaskId } from '../../../model/swarm-model.ts';
import type { TaskExit } from '../../../model/task-process.ts';
import type { KnownTask, TaskStats } from '../../core/runtime.ts';
import { parseNanos } from '../../wire/timestamp.ts';
import { SANDBOX_LABEL, TASK_LABEL } from './container-json.ts';

const labelsJson = z
  .record(z.string(), z.string())
  .nullish()
  .transform((labels) => labels ?? {});

/** The fields that are used of an engine's answers. */
export const inspectJson = z.object({
  Id: z.string(),
  Name: z.string().default(''),
  State: z.object({
    Status: z.string(),
    Running: z.boolean().default(false),
    Pid: z.number().default(0),
    ExitCode: z.number().default(0),
    Error: z.string().default(''),
    OOMKilled: z.boolean().default(false),
    StartedAt: z.string().default(''),
    FinishedAt: z.string().default(''),
    Health: z
      .object({
        Status: z.string(),
        Log: z.array(z.object({ Output: z.string().default('') })).nullish(),
      })
      .nullish(),
  }),
  Config: z.object({
    Labels: labelsJson,
    Hostname: z.string().optional(),
    Domainname: z.string().optional(),
    Tty: z.boolean().default(false),
    StopSignal: z.string().optional(),
    ExposedPorts: z.record(z.string(), z.unknown()).nullish(),
  }),
  HostConfig: z
    .object({
      NetworkMode: z.string().default(''),
      LogConfig: z.object({ Config: labelsJson }).nullish(),
    })
    .optional(),
});
export type Inspected = z.infer<typeof inspectJson>;

/** What SELinux relabelling needs of a container. `ProcessLabel` is empty unless the engine confines it. */
export const confinementJson = z.object({
  ProcessLabel: z.string().catch(''),
  Config: z.object({ Labels: labelsJson }),
  HostConfig: z.object({ Privileged: z.boolean().catch(false) }),
  Mounts: z
    .array(z.object({ Type: z.string(), Source: z.string().catch(''), Destination: z.string() }))
    .catch([]),
});
export type Confinement = z.infer<typeof confinementJson>;

export const listJson = z.array(
  z.object({
    Id: z.string(),
    Names: z.array(z.string()).default([]),
    State: z.string().default(''),
    Labels: labelsJson,
  }),
);

export const eventJson = z.object({
  Action: z.string(),
  Actor: z.object({ ID: z.string(), Attributes: z.record(z.string(), z.string()).default({}) }),
});

export const engineVersionJson = z.object({
  Version: z.string(),
  ApiVersion: z.string(),
  Platform: z.object({ Name: z.string().default('') }).optional(),
  Components: z.array(z.object({ Name: z.string(), Version: z.string() })).optional(),
});

export const engineInfoJson = z.object({
  Plugins: z.record(z.string(), z.array(z.string()).nullable()).default({}),
  Labels: z.array(z.string()).nullish(),
  SecurityOptions: z.array(z.string()).nullish(),
});

export const taskOf = (labels: Readonly<Record<string, string>>): TaskId | undefined =>
  (labels[TASK_LABEL] ?? labels[SANDBOX_LABEL]) as TaskId | undefined;

/** Whether the log driver adds attributes to each line. The options include the engine's defaults. */
export const hasLogAttributes = ({ HostConfig }: Inspected): boolean =>
  ['env', 'env-regex', 'labels', 'labels-regex', 'tag'].some(
    (key) => HostConfig?.LogConfig?.Config[key],
  );

const RUNNING = new Set(['running', 'paused', 'restarting']);

/** A container whose start failed stays `created` but has an exit code. */
export function stateOf({ State: state }: Inspected): KnownTask['state'] {
  if (RUNNING.has(state.Status)) return 'running';
  return state.Status === 'created' && state.ExitCode === 0 && state.Error === ''
    ? 'prepared'
    : 'exited';
}

export const containerUsesHostNetwork = ({ HostConfig: config }: Inspected): boolean =>
  config?.NetworkMode === 'host';

export function healthOf({ State: { Health: health } }: Inspected): Health {
  const status = health?.Status ?? 'none';
  return status === 'starting' || status === 'healthy' || status === 'unhealthy' ? status : 'none';
}

export const healthOutputOf = ({ State: { Health: health } }: Inspected): string =>
  health?.Log?.at(-1)?.Output ?? '';

export function readContainerExit({ State: state }: Inspected): TaskExit {
  return {
    exitCode: state.ExitCode,
    ...(state.Error === '' ? {} : { error: state.Error }),
    ...(state.OOMKilled ? { oomKilled: true } : {}),
  };
}

/** An engine signals all containers at once, and kills a sandbox 10 s later. */
const SANDBOX_STOP_NS_MAX = 15e9;

/** @param isSignalled The engine has asked the task to stop, which may take it long. */
export function hasEndedWithSandbox(task: Inspected, sandbox: Inspected, isSignalled: boolean) {
  const endNs = ({ State }: Inspected) => Number(parseNanos(State.FinishedAt));
  const laterNs = endNs(sandbox) - endNs(task);
  // After a cut of the power, the sandbox may have no time of its end, or one of a clock that is behind.
  const isUnknown = endNs(sandbox) < Number(parseNanos(task.State.StartedAt) ?? 0);
  return (
    stateOf(sandbox) === 'exited' &&
    !isUnknown &&
    (isSignalled ? laterNs : Math.abs(laterNs)) < SANDBOX_STOP_NS_MAX
  );
}

export function knownTask(inspected: Inspected, id: TaskId, netns: string | undefined): KnownTask {
  const { State: state, Config: config } = inspected;
  const kind = stateOf(inspected);
  const startedNs = parseNanos(state.StartedAt);
  return {
    id,
    containerId: inspected.Id,
    state: kind,
    pid: state.Pid,
    ...(netns === undefined ? {} : { netns }),
    ...(kind === 'exited' ? readContainerExit(inspected) : {}),
    health: kind === 'running' ? healthOf(inspected) : 'none',
    // Go's zero time is in the year 1.
    ...(startedNs === undefined || startedNs <= 0n
      ? {}
      : { startedAtMs: Number(startedNs / 1_000_000n) }),
    labels: config.Labels,
  };
}

const count = z.number().nonnegative().optional();

/** Reads a container's statistics. The engine sends zeros for one that does not run, which become `undefined`. */
export const statsJson = z
  .object({
    cpu_stats: z.object({ cpu_usage: z.object({ total_usage: count }) }),
    memory_stats: z.object({
      usage: count,
      limit: count,
      stats: z.object({ total_inactive_file: count, inactive_file: count }).nullish(),
    }),
  })
  .transform(({ cpu_stats: cpu, memory_stats: memory }): Omit<TaskStats, 'atMs'> | undefined => {
    const { total_usage: cpuNs } = cpu.cpu_usage;
    if (!cpuNs && !memory.usage) return undefined;
    const reclaimable = memory.stats?.total_inactive_file ?? memory.stats?.inactive_file ?? 0;
    return {
      ...(cpuNs !== undefined && { cpuNs: BigInt(Math.round(cpuNs)) }),
      ...(memory.usage && { memoryBytes: Math.max(0, memory.usage - reclaimable) }),
      ...(memory.limit && { memoryLimitBytes: memory.limit }),
    };
  });
