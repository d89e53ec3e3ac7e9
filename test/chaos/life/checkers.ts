/** The checkers read only what clients, commands and the wire have shown. They import nothing of the product. */
import {
  addressOf,
  GATEWAYS,
  type Host,
  PROBE_GAP_MS_MAX,
  PROBES,
  type Probe,
  REQUEST_MS_MAX,
  type Request,
  type TaskReport,
} from './names.ts';

export type CheckerName = 'data' | 'isolation' | 'service' | 'truth' | 'recovery';

export interface Finding {
  readonly checker: CheckerName;
  readonly text: string;
}

export interface Period {
  readonly fromMs: number;
  /** This is infinite while the period lasts. */
  untilMs: number;
}

/** Requests of these probes that overlap the period may fail. */
export interface Excuse extends Period {
  readonly probes: readonly Probe[];
  /** A request is excused only if its probe has had an answer at most this long before it. */
  readonly outageMsMax?: number;
}

export interface StatusSample {
  readonly startMs: number;
  readonly endMs: number;
  readonly failures: readonly string[];
}

export class Observations {
  readonly requests: Request[] = [];
  readonly reports: TaskReport[] = [];
  readonly excuses: Excuse[] = [];
  /** The shop may answer with this version during the period. */
  readonly versions: (Period & { readonly name: string })[] = [];
  /** An operation or a fault was under way, and may have taken these hosts away. */
  readonly disturbances: (Period & { readonly hosts: readonly Host[] })[] = [];
  /** A manager has called this node down. */
  readonly downs: { readonly host: Host; readonly atMs: number }[] = [];
  readonly statuses: StatusSample[] = [];
  /** Each is the database's rows, as read by a request that began at that time. */
  readonly readings: { readonly startMs: number; readonly ids: ReadonlySet<number> }[] = [];
  /** From the start of a backup to the end of its restore. Rows written meanwhile may be lost. */
  readonly rewinds: Period[] = [];
  readonly dueTimeOfTask = new Map<string, string>();
  /** These need no further judgement, such as a secret text on the wire. */
  readonly findings: Finding[] = [];
}

export const FAILING_MS = 60_000;
export const WORKING_MS = 300_000;
/** The longest fault, and then the time in which everything must work again. */
const BACKUP_GAP_MS_MAX = 360_000;

const overlaps = (
  { fromMs, untilMs }: Period,
  { startMs, endMs }: Omit<StatusSample, 'failures'>,
) => fromMs <= endMs && startMs <= untilMs;
export const formatTime = (ms: number) => new Date(ms).toISOString().slice(11, 21);

function summarize(what: string, requests: readonly Request[]): string[] {
  return PROBES.flatMap((probe) => {
    const own = requests.filter((one) => one.probe === probe).sort((a, b) => a.startMs - b.startMs);
    const [first, last] = [own[0], own.at(-1)];
    if (first === undefined || last === undefined) return [];
    const outcomes = [...new Set(own.map(({ answer, error }) => answer ?? error))].slice(0, 3);
    const times = `${formatTime(first.startMs)} to ${formatTime(last.startMs)}`;
    return `${own.length} of '${probe}' ${what}, from ${times}: ${outcomes.join('; ')}`;
  });
}

function checkData({
  requests,
  readings,
  rewinds,
  reports,
  dueTimeOfTask,
}: Observations): string[] {
  const rows = requests
    .filter(({ probe, id, answer }) => probe === 'order' && answer === `row ${id}`)
    .filter((row) => !rewinds.some((period) => overlaps(period, row)));
  const lost = rows.filter(({ id, endMs }) =>
    readings.some(({ startMs, ids }) => endMs < startMs && !ids.has(id)),
  );
  const runs = reports.flatMap(({ line }) => {
    const [kind, task = ''] = line.split(' ');
    return kind === 'backup' ? [dueTimeOfTask.get(task) ?? `task ${task}`] : [];
  });
  const repeated = new Set(runs.filter((run, i) => runs.indexOf(run) < i));
  return [
    ...summarize('were acknowledged and lost', lost),
    ...[...repeated].map((run) => `the backup of ${run} ran more than once`),
    ...reports
      .filter(({ line }) => line === 'second-writer')
      .map(({ atMs }) => `a second server was started on the volume at ${formatTime(atMs)}`),
  ];
}

function checkIsolation({ requests, versions }: Observations): string[] {
  const isRight = (request: Request) =>
    ({
      page: versions.some((one) => request.answer === `shop ${one.name}` && overlaps(one, request)),
      slow: request.answer === 'slow',
      order: request.answer === `row ${request.id}`,
      route: request.answer === 'partner',
      blog: request.answer === 'blog',
      knock: request.answer === 'closed',
      udp: request.answer === 'clock',
    })[request.probe];
  // A task that dies within its answer leaves an empty one, which is a failure of service.
  return summarize(
    'got a wrong answer',
    requests.filter((request) => request.answer && !isRight(request)),
  );
}

function checkRoute({ reports }: Observations): string[] {
  const allowed = GATEWAYS.map((host) => `caller ${addressOf(host)}`);
  const leaks = reports.filter(({ line }) => line.startsWith('caller ') && !allowed.includes(line));
  const [first] = leaks;
  if (first === undefined) return [];
  return [
    `${leaks.length} connections bypassed the gateways, first at ${formatTime(first.atMs)}: ${first.line}`,
  ];
}

export const hasFailed = ({ answer }: Request) => !answer;

function checkService({ requests, excuses }: Observations): string[] {
  const followsAnswer = ({ probe, startMs }: Request, withinMs: number) =>
    requests.some(
      (one) =>
        one.probe === probe &&
        !hasFailed(one) &&
        overlaps({ fromMs: startMs - withinMs, untilMs: startMs }, one),
    );
  const isExcused = (request: Request) =>
    excuses.some(
      (excuse) =>
        excuse.probes.includes(request.probe) &&
        overlaps(excuse, request) &&
        (excuse.outageMsMax === undefined || followsAnswer(request, excuse.outageMsMax)),
    );
  return summarize(
    'failed without a cause',
    requests.filter((request) => hasFailed(request) && !isExcused(request)),
  );
}

function checkStatus({ requests, statuses, disturbances }: Observations): string[] {
  const firstMs = requests[0]?.startMs ?? Number.POSITIVE_INFINITY;
  const lastMs = requests.at(-1)?.endMs ?? 0;
  const wrong = statuses.flatMap((status) => {
    const { startMs, endMs, failures } = status;
    const before = (ms: number) => ({ fromMs: startMs - ms, untilMs: endMs });
    if (failures.length > 0) {
      const isCalm =
        firstMs <= startMs - WORKING_MS &&
        !requests.some((request) => hasFailed(request) && overlaps(before(WORKING_MS), request)) &&
        !disturbances.some((one) => overlaps(one, { startMs: startMs - WORKING_MS, endMs }));
      return isCalm ? [`all had worked for five minutes, and status said: ${failures[0]}`] : [];
    }
    if (firstMs > startMs - FAILING_MS) return [];
    // The outage may have ended between the last request and the sample, so the next requests must fail too.
    if (lastMs < endMs + PROBE_GAP_MS_MAX + REQUEST_MS_MAX) return [];
    const period = { ...before(FAILING_MS), untilMs: endMs + PROBE_GAP_MS_MAX };
    const recent = requests.filter((request) => overlaps(period, request));
    return PROBES.filter((probe) => {
      const own = recent.filter((request) => request.probe === probe);
      return own.length > 0 && own.every(hasFailed);
    }).map((probe) => `'${probe}' had failed for a minute, and status had no failure`);
  });
  return [...new Set(wrong)];
}

function checkNodes({ downs, disturbances }: Observations): string[] {
  const hasCause = (host: Host, atMs: number) =>
    disturbances.some(
      (one) => one.hosts.includes(host) && overlaps(one, { startMs: atMs, endMs: atMs }),
    );
  return downs
    .filter(({ host, atMs }) => !hasCause(host, atMs))
    .map(
      ({ host, atMs }) => `node ${host} was called down at ${formatTime(atMs)}, and had no fault`,
    );
}

function checkRecovery({ requests, reports }: Observations): string[] {
  const backups = reports.filter(({ line }) => line.startsWith('backup')).map(({ atMs }) => atMs);
  const [first, last] = [requests[0], requests.at(-1)];
  if (first === undefined || last === undefined) return [];
  const times = [first.startMs, ...backups, last.startMs];
  return times
    .filter((ms, i) => (times[i + 1] ?? ms) - ms > BACKUP_GAP_MS_MAX)
    .map((ms) => `the scheduled backup has not run for six minutes after ${formatTime(ms)}`);
}

export function checkInvariants(seen: Observations): Finding[] {
  const checkers = {
    data: checkData,
    isolation: () => [...checkIsolation(seen), ...checkRoute(seen)],
    service: checkService,
    truth: () => [...checkStatus(seen), ...checkNodes(seen)],
    recovery: checkRecovery,
  };
  const evaluated = Object.entries(checkers).flatMap(([checker, read]) =>
    read(seen).map((text) => ({ checker: checker as CheckerName, text })),
  );
  return [...seen.findings, ...evaluated];
}
