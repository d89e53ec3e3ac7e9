import { quantileOf } from '../../base/quantile.ts';
import type { RecordedWait } from '../../faults/watch/healing.ts';
import type { SwarmChange } from '../../faults/watch/swarm-watch.ts';
import type { Affected, ListedFault } from '../../faults/wire/messages.ts';
import type { Anomaly } from '../../lab/api/types.ts';
import type { History } from '../../lab/core/history.ts';

/** Holds what a run of a scenario has observed. Times are milliseconds since its start. */
export interface Recording {
  readonly requests: RequestSample[];
  readonly writes: RequestSample[];
  readonly steps: StepRecord[];
  readonly changes: RecordedChange[];
  readonly checks: CheckRecord[];
  readonly faults: FaultRecord[];
  readonly variables: VariableRecord[];
  /** The application's replicas, fixed when the steps start. */
  readonly members: MemberRecord[];
  readonly exits: ExitRecord[];
  /** Present if the scenario has `writes`. The samples in `writes` are then the application's, not Shoal's own. */
  audit?: WriteAudit;
  /** The application's writes and reads. */
  history: History;
}

export const emptyRecording = (): Recording => ({
  requests: [],
  writes: [],
  steps: [],
  changes: [],
  checks: [],
  faults: [],
  variables: [],
  members: [],
  exits: [],
  history: [],
});

export interface MemberRecord {
  /** For example `db.2`. A replacement task keeps the name. */
  readonly name: string;
  /** It had no running task during these windows. */
  readonly downtime: Window[];
  /** Why it is missing at the end of the run. Absent if it is there. */
  missing?: string;
}

/** A task that ended during the run. */
export interface ExitRecord {
  readonly atMs: number;
  /** The name of its member. */
  readonly task: string;
  readonly exitCode?: number | undefined;
  /** The error of the task's status, such as a failed health check. Untrusted text. */
  readonly error?: string | undefined;
  /** The fault or step that ended it. Absent if the exit is unexplained. */
  readonly cause?: string | undefined;
  /** The last lines of its log, for an unexplained exit. Untrusted text. */
  readonly log?: readonly string[];
}

/** A user's command and its result. The window covers all attempts; the place, exit code and output are the last one's. */
export interface CheckRecord extends Window {
  /** `run` is a step's own command, and `read` the final read of `writes`. Only a `check` is an assertion. */
  readonly kind: 'check' | 'run' | 'read' | 'setup';
  /** Index into `steps`; absent for the setup and the final read. */
  readonly step?: number;
  /** The user's name for it, or else the command. */
  readonly name: string;
  readonly command: string;
  /** For example `in db.2`, `on the network of db.2` or `on this host`. */
  readonly place: string;
  /** `must succeed`, `must fail` or, for example, `must succeed within 5s`. */
  readonly requirement: string;
  /** `not-run`: it could not be started, or its result is unknown. `outlived`: its fault ended first. */
  readonly verdict: 'passed' | 'failed' | 'not-run' | 'outlived';
  /** What happened, for example `exit code 1` or `timed out after 5s`. */
  readonly detail: string;
  /** What to change if the check outlived its fault, and a longer `for` would not help. */
  readonly remedy?: string;
  readonly attempts: number;
  readonly exitCode?: number | undefined;
  /** The end of stdout and stderr. Untrusted text. */
  readonly output: string;
}

/** The window is that of the observed effect. */
export interface FaultRecord extends Window {
  /** Index into `steps`. */
  readonly step: number;
  /** Has the final count in `affected`, if the nodes reported one. */
  readonly fault: ListedFault;
  /** The names of the tasks on its first side when it started. */
  readonly tasks?: readonly string[];
  /** The places of commands, and the ids of the nodes, on that side. */
  readonly firstSide?: readonly string[];
  /** In a compose scenario, the application's packets or tasks that it affected. */
  readonly application?: Affected;
  /** Why the effect ended before `plannedToMs`, for example `db.1 was restarted`. Both are absent otherwise. */
  readonly endedEarly?: string;
  readonly plannedToMs?: number;
  /** Its step has `optional: true`. */
  readonly isOptional?: boolean;
  /** The fault is a reboot that dropped unsynced writes. */
  readonly isPowerFailure?: boolean;
  /** A task that lost power has a writable bind mount. */
  readonly hasBindMount?: boolean;
  /** Why it did not reach the storage that has the application's data, with the remedy. */
  readonly unreachedStorage?: string | undefined;
  /** What ran meanwhile, on its first side and anywhere else. Present if the scenario tests an application. */
  operations?: { readonly first: OperationCounts; readonly other: OperationCounts };
}

/** A `command` is a check, or a step's `run`. */
export type OperationCounts = Readonly<Record<'write' | 'read' | 'request' | 'command', number>>;

/** A value that a command supplied. */
export interface VariableRecord {
  readonly atMs: number;
  readonly name: string;
  readonly value: string;
  /** The replica that the value identified, for example by its hostname. */
  readonly task?: string;
}

export interface AcknowledgedWrite {
  readonly value: number;
  /** When the write started. */
  readonly atMs: number;
  readonly tookMs: number;
  /** Where the command ran, as in `CheckRecord`. */
  readonly place: string;
}

/** The application's writes, compared with its reads. */
export interface WriteAudit {
  readonly acknowledged: number;
  readonly failed: number;
  /** Writes that timed out or whose result is unknown. They may or may not have been applied. */
  readonly indeterminate: number;
  /** Failed or indeterminate writes that the read found. These are not errors. */
  readonly recovered: number;
  /** Acknowledged writes that the read did not find, oldest first. */
  readonly lost: readonly AcknowledgedWrite[];
  /** Includes the lost writes. Absent, like the next three fields, if the audit is inconclusive. */
  readonly anomalies?: readonly Anomaly[];
  /** Failed writes that the final read has. They are also in `anomalies` if the scenario asserts on them. */
  readonly rejected?: readonly Anomaly[];
  /** The places that were read after the last write. */
  readonly finalPlaces?: readonly string[];
  readonly firstAcknowledgedMs?: number;
  /** The places that could be read earlier, but not after the last write. Absent if there are none. */
  readonly unreadable?: readonly string[];
  /** A flaw of the read that may explain some of `lost`, with its remedy. */
  readonly hint?: string;
  /** Why `lost` proves nothing: no write was acknowledged, or the read failed, is paged, or has another notation. */
  readonly inconclusive?: string;
}

/** A task's log lines around the failures of a run. */
export interface TaskLog {
  /** For example `db.2`. A replaced task has the same name as its successor. */
  readonly task: string;
  readonly node: string;
  /** The task's state at the end of the run, with its error if it has one. */
  readonly state: string;
  /** Untrusted text. Times before the start of the load are negative. */
  readonly lines: readonly { readonly atMs: number; readonly text: string }[];
  /** The number of lines around the failures that exceeded the limit. */
  readonly omitted: number;
}

export interface RequestSample {
  readonly atMs: number;
  readonly tookMs: number;
  /** Id of the node that it was sent to; empty for a fixed URL. For a command, the node of its task. */
  readonly node: string;
  /** A command blocks its replica's later turns, so slow successes can hide an outage. */
  readonly isCommand?: boolean;
  /** Where a command ran, as in `CheckRecord`. */
  readonly place?: string;
  /** The name of that task, if one was running. */
  readonly task?: string | undefined;
  /** The command was not sent, because a failing one was still running. */
  readonly isSkipped?: boolean;
  /** Absent on success. */
  readonly error?: string | undefined;
}

export interface Window {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The swarm did not count as healthy during this time, for the reason in `text`. */
/** A step lasts from the preparation of its faults until the swarm has healed. */
export interface StepRecord extends Window {
  readonly text: string;
  /** The nodes had prepared the faults at this time, and the step took effect. Reports give it as the step's start. */
  readonly startMs: number;
  /** The step's faults and its command were in effect during these windows. */
  readonly bands: readonly (Window & { readonly label: string })[];
  /** Ids of the nodes that it rebooted. */
  readonly rebooted: readonly string[];
  /**
   * The time counts from the end of the step's faults. It is absent for a wait, and infinite if the swarm did not heal.
   */
  readonly healedMs?: number;
  /** These follow each other without a gap from the end of the faults, and make up `healedMs` but for a quick last check. */
  readonly waits: readonly RecordedWait[];
}

export interface RecordedChange {
  readonly atMs: number;
  readonly kind: SwarmChange | 'writes.lost';
  readonly text: string;
  /** The replica whose task has ended, such as `app_db.1`. The text has the task's id. */
  readonly task?: string;
}

/** Omits requests to a node that was rebooting, because a load balancer would not have sent them. */
export function countedRequests({ requests, steps }: Recording): RequestSample[] {
  const outages = steps.filter(({ rebooted }) => rebooted.length > 0);
  return requests.filter(
    ({ atMs, tookMs, node }) =>
      !outages.some(
        ({ fromMs, toMs, rebooted }) =>
          atMs + tookMs >= fromMs && atMs < toMs && rebooted.includes(node),
      ),
  );
}

/** Returns a function that gives the task of a place, such as `db.2`, or the place itself if it has none. */
export function createPlaceNamer({ writes, requests }: Recording): (place: string) => string {
  const tasks = new Map<string | undefined, string>();
  for (const { place, task } of [...writes, ...requests]) if (task) tasks.set(place, task);
  return (place) => tasks.get(place) ?? place;
}

export const failures = (samples: readonly RequestSample[]) =>
  samples.filter(({ error }) => error !== undefined);

/** `undefined` without samples. */
export function successPercent(samples: readonly RequestSample[]): number | undefined {
  return samples.length === 0
    ? undefined
    : (100 * (samples.length - failures(samples).length)) / samples.length;
}

/** Returns a quantile of the successful samples' latencies. */
export function latencyMs(samples: readonly RequestSample[], quantile: number): number | undefined {
  const sorted = Float64Array.from(
    samples.filter(({ error }) => error === undefined),
    ({ tookMs }) => tookMs,
  ).sort();
  return sorted.length === 0 ? undefined : quantileOf(sorted, quantile);
}

/** Failures with less time between them belong to one outage. */
const OUTAGE_GAP_MS = 1_000;

/** The nodes start their timers before the response arrives, so a fault may be over this long before its nominal end. */
export const FAULT_END_MARGIN_MS = 500;

/** The longest time in which a command was waiting and no other one succeeded; 0 for ordinary latencies. */
function stallMs(samples: readonly RequestSample[]): number {
  const endOf = ({ atMs, tookMs }: RequestSample) => atMs + tookMs;
  const succeeded = samples.filter(({ error, isCommand }) => isCommand && error === undefined);
  const sorted = succeeded.sort((a, b) => endOf(b) - endOf(a));
  let longestMs = 0;
  let waitingSinceMs = Infinity;
  for (const [i, sample] of sorted.entries()) {
    const previous = sorted[i + 1];
    waitingSinceMs = Math.min(waitingSinceMs, sample.atMs);
    longestMs = Math.max(
      longestMs,
      endOf(sample) - Math.max(waitingSinceMs, previous ? endOf(previous) : 0),
    );
  }
  return longestMs > OUTAGE_GAP_MS ? longestMs : 0;
}

/** The longest time from the start of a failed sample to the end of the last one that follows without a gap. */
export function outageMs(samples: readonly RequestSample[]): number | undefined {
  let longestMs = stallMs(samples);
  let fromMs = 0;
  let toMs = -Infinity;
  let hasSucceeded = true;
  for (const { atMs, tookMs, error } of [...samples].sort((a, b) => a.atMs - b.atMs)) {
    if (error !== undefined) {
      if (hasSucceeded && atMs - toMs > OUTAGE_GAP_MS) fromMs = atMs;
      toMs = Math.max(toMs, atMs + tookMs);
      longestMs = Math.max(longestMs, toMs - fromMs);
    }
    hasSucceeded = error === undefined;
  }
  return samples.length === 0 ? undefined : longestMs;
}
