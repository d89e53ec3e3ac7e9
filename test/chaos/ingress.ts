import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { LabDriver } from '../../src/lab/agent.ts';
import type { TestLab } from '../e2e/support/lab.ts';
import { countOf, numberOf, readOptions } from '../support/command-line.ts';
import { compileLoad } from '../support/compile.ts';
import { childrenOf } from '../support/proc.ts';
import { requireRoot, requireTools } from '../support/require-tools.ts';
import { until } from '../support/until.ts';
import { bodyOf, call, closeConnections } from './api.ts';
import { COMMON_HELP, COMMON_OPTIONS, commonFlags } from './cases.ts';
import { failuresIn, type RunningLoad, startHttpLoad } from './lab-programs.ts';
import type { LoadOptions, LoadReport, RequestRecord } from './programs/http-load.ts';
import { docker } from './services.ts';
import { withLab } from './with-lab.ts';

const PORT = 8080;
const REPLICAS = 6;
/** Options of a health check that opens a connection every second. */
const HEALTH_CHECK = [
  ...['--health-cmd', 'bash -c "exec 3<>/dev/tcp/127.0.0.1/80"'],
  ...['--health-interval', '1s', '--health-timeout', '2s', '--health-retries', '3'],
];
const CONVERGED_MS_MAX = 120_000;
/** After a kill, new connections through the remaining nodes may fail for this long. */
const OUTAGE_MS_MAX = 1_000;
/** A killed task's kernel accepts connections until its process has exited. */
const EXIT_MS_MAX = 50;
/** A sick task may receive requests for this long. */
const EJECTED_MS_MAX = 2_000;
const WARM_UP_MS = 11_000;
const SICK_AFTER_MS = 5_000;
/** Shorter than the first ejection of a backend. */
const SICK_MS = 9_000;
/** A request to a sick task that took longer was affected. */
const AFFECTED_MS = 500;
const READMITTED_MS_MAX = 14_000;

const NODES = ['node1', 'node2', 'node3'];

/** The service under test. */
class Service {
  readonly #test: TestLab;
  readonly #convergedMsMax: number;
  #version = 1;

  constructor(test: TestLab, downloadMs: number) {
    this.#test = test;
    // Tasks stop one after another, and each may wait for a download.
    this.#convergedMsMax = CONVERGED_MS_MAX + 2 * REPLICAS * downloadMs;
  }

  async create(...options: string[]): Promise<void> {
    await docker(
      this.#test,
      ...['service', 'create', '--detach', '--name', 'web', '--replicas', String(REPLICAS)],
      ...['--env', 'SLOT={{.Task.Slot}}', '--publish', `${PORT}:80`, ...options],
      ...['--user=root', 'host', compileLoad('http-task'), '80'],
    );
    await this.untilConverged();
  }

  /**
   * Waits until `replicas` tasks of the newest version run and no others. Uses the API: starting the CLI five times a second
   * would be a considerable part of the load.
   */
  async untilConverged(replicas = REPLICAS): Promise<void> {
    const endMs = performance.now() + this.#convergedMsMax;
    const filters = encodeURIComponent(JSON.stringify({ service: { web: true } }));
    let seen = '';
    for (let calm = 0; calm < 2;) {
      if (performance.now() > endMs) throw new Error(`the service does not converge: ${seen}`);
      await delay(200);
      const tasks = await this.#get<
        { readonly DesiredState: string; readonly Status: { readonly State: string } }[]
      >(`/tasks?filters=${filters}`);
      const service = await this.#get<{ readonly UpdateStatus?: { readonly State?: string } }>(
        '/services/web',
      );
      if (tasks === undefined || service === undefined) continue;
      const update = service.UpdateStatus?.State ?? '';
      const states = tasks.map(({ DesiredState, Status }) => `${DesiredState} ${Status.State}`);
      const wanted = states.filter((state) => state.startsWith('running '));
      const isCalm =
        wanted.length === replicas &&
        wanted.every((state) => state === 'running running') &&
        !states.some((state) => /^shutdown (?:starting|running)$/.test(state)) &&
        !/updating|rollback_started/.test(update);
      calm = isCalm ? calm + 1 : 0;
      seen = `${update} ${states.join(', ')}`;
    }
  }

  /** @returns undefined if node1 cannot respond now. */
  async #get<Value>(path: string): Promise<Value | undefined> {
    const { socket } = this.#test.lab.node('node1');
    return bodyOf<Value>(await call(socket, 'GET', `/v1.41${path}`, { timeoutMs: 10_000 }));
  }

  async #change(...command: string[]): Promise<void> {
    await docker(this.#test, ...command);
    await delay(500);
    await this.untilConverged();
  }

  update(...flags: string[]): Promise<void> {
    this.#version += 1;
    const env = ['--env-add', `VERSION=${this.#version}`];
    return this.#change('service', 'update', '--detach', ...flags, ...env, 'web');
  }

  force(...flags: string[]): Promise<void> {
    return this.#change('service', 'update', '--detach', '--force', ...flags, 'web');
  }

  async scale(replicas: number): Promise<void> {
    await docker(this.#test, 'service', 'scale', '--detach', `web=${replicas}`);
    await this.untilConverged(replicas);
  }

  setAvailability(node: string, value: 'active' | 'drain'): Promise<void> {
    return this.#change('node', 'update', '--availability', value, node);
  }

  /** Processes of the service's tasks on a node. */
  async pidsOn(node: string): Promise<number[]> {
    const ids = await docker(
      this.#test,
      ...['service', 'ps', '--no-trunc', '-q', '--filter', `node=${node}`],
      ...['--filter', 'desired-state=running', 'web'],
    );
    const pids: number[] = [];
    for (const id of ids.split('\n').filter((text) => text !== '')) {
      const format = '{{.Status.ContainerStatus.PID}}';
      const pid = await docker(this.#test, 'inspect', '--type', 'task', '--format', format, id);
      // The reported process is the task's init, which a stop signal would not pass through.
      if (Number(pid) > 1) pids.push(...childrenOf(Number(pid)).slice(0, 1));
    }
    return pids;
  }

  /** A task's process. */
  async victim(node = 'node2'): Promise<number> {
    const [pid] = await this.pidsOn(node);
    if (pid === undefined) throw new Error(`no task runs on ${node}`);
    return pid;
  }
}

/** Changes during which no request may fail. */
const CHANGES = {
  update: (service) => service.update('--update-parallelism', '1'),
  'start-first': (service) =>
    service.force('--update-parallelism', '2', '--update-order', 'start-first'),
  'stop-first': (service) =>
    service.force('--update-parallelism', '2', '--update-order', 'stop-first'),
  scale: async (service) => {
    await service.scale(2);
    await service.scale(9);
    await service.scale(REPLICAS);
  },
  drain: async (service) => {
    await service.setAvailability('node3', 'drain');
    await service.setAvailability('node3', 'active');
  },
} as const satisfies Readonly<Record<string, (service: Service) => Promise<void>>>;

interface Kill {
  readonly node: string;
  /** @param pid Of a task on the node. */
  cause(test: TestLab, pid: number): Promise<unknown>;
  recover?(test: TestLab, driver: LabDriver): Promise<unknown>;
}

/** Failures that may break the requests in progress at the killed task or node. */
const KILLS = {
  'kill-task': {
    node: 'node2',
    cause: async (_, pid) => process.kill(pid, 'SIGKILL'),
  },
  'kill-agent': {
    node: 'node3',
    cause: ({ lab }) => lab.signalAgent('node3', 'SIGKILL'),
    recover: ({ lab }, driver) => lab.startAgent('node3', { driver }),
  },
  'kill-node': {
    node: 'node3',
    cause: ({ lab }) => lab.partition(['node3']),
    recover: ({ lab }) => lab.heal(),
  },
} as const satisfies Readonly<Record<string, Kill>>;

/** Signals that make one task sick and healthy again. */
const SICKNESSES = {
  // The kernel still accepts connections.
  'hang-task': ['SIGSTOP', 'SIGCONT'],
  // The task resets each connection after the request.
  'reset-task': ['SIGHUP', 'SIGHUP'],
  // The task responds after 900 ms.
  'slow-task': ['SIGUSR2', 'SIGUSR2'],
} as const;

type ChangeName = keyof typeof CHANGES;
type KillName = keyof typeof KILLS;
type SicknessName = keyof typeof SICKNESSES;
type CaseName = ChangeName | KillName | SicknessName;
const CASES = [CHANGES, KILLS, SICKNESSES].flatMap((cases) => Object.keys(cases)) as CaseName[];

const HELP = `npm run chaos -- ingress: requests to a published port while its service changes and fails

Three nodes with a load on every node: new connections, kept connections and long downloads. No request may fail
while the service is updated, scaled or drained. A killed task may cost only its open requests; after the loss of an
agent or node, requests may fail for less than ${OUTAGE_MS_MAX} ms. A task that hangs, resets connections or is slow must not receive requests after ${EJECTED_MS_MAX} ms.

  --only LIST           ${CASES.join(',')}
  --rounds N            repetitions of all cases (default 1)
  --rate N              new connections per second (default 1000)
  --download-seconds N  duration of a download, 1 to 600 (default 3)
  --health              give the service a health check
${COMMON_HELP}
Exit code 1: too many requests failed; 2: wrong arguments or a missing tool.
`;

function readFlags(args: string[]) {
  const values = readOptions(
    HELP,
    {
      ...COMMON_OPTIONS,
      rounds: { type: 'string', default: '1' },
      rate: { type: 'string', default: '1000' },
      health: { type: 'boolean', default: false },
      'download-seconds': { type: 'string', default: '3' },
    },
    args,
  );
  const downloadSeconds = values['download-seconds'];
  return {
    ...commonFlags(values, CASES),
    rounds: countOf('rounds', values.rounds),
    rate: numberOf('rate', values.rate, { min: 1 }),
    health: values.health,
    downloadMs: numberOf('download-seconds', downloadSeconds, { min: 1, max: 600 }) * 1_000,
  };
}
type Flags = ReturnType<typeof readFlags>;

function startLoad(
  test: TestLab,
  nodes: readonly string[],
  { rate, downloadMs }: Flags,
  more: Partial<LoadOptions> = {},
): Promise<RunningLoad> {
  const targets = nodes.map((name) => `${test.address(name)}:${PORT}`);
  return startHttpLoad(test, { targets, rate, keepAlive: 20, downloads: 6, downloadMs, ...more });
}

interface IngressStatus {
  readonly ingress: {
    readonly ports: readonly {
      readonly ends: Readonly<Record<string, number>>;
      readonly backends: { readonly ejected: number; readonly ready: number };
    }[];
  };
}

async function portStatus(socket: string) {
  const reply = await call(socket, 'GET', '/shoal/v1/status', { timeoutMs: 10_000 });
  return bodyOf<IngressStatus>(reply)?.ingress.ports[0];
}

/** Flows of each node that did not end normally, by reason. */
async function abnormalEnds(test: TestLab): Promise<Record<string, number>> {
  const ends: Record<string, number> = {};
  for (const { name, socket } of test.lab.nodes)
    for (const [end, count] of Object.entries((await portStatus(socket))?.ends ?? {}))
      if (end !== 'closed' && count > 0) ends[`${name} ${end}`] = count;
  return ends;
}

interface CaseResult {
  readonly name: CaseName;
  /** Load report. */
  readonly told: LoadReport;
  readonly failed: number;
  readonly isGood: boolean;
  readonly tookMs?: number;
  readonly problem?: string | undefined;
  readonly ends?: Readonly<Record<string, number>>;
  readonly killedAtMs?: number;
  readonly outageMs?: number;
  /** Until no node counted a killed task as ready. */
  readonly knownMs?: number | undefined;
  readonly sick?: {
    readonly lastGivenMs: number;
    readonly affected: number;
    readonly backMs: number | undefined;
    readonly fullMs: number | undefined;
  };
}

interface CaseContext {
  readonly test: TestLab;
  readonly service: Service;
  readonly flags: Flags;
}

async function runChange(name: ChangeName, context: CaseContext): Promise<CaseResult> {
  const { test, service, flags } = context;
  const load = await startLoad(test, NODES, flags);
  await delay(1_000);
  const startMs = performance.now();
  let problem: string | undefined;
  await CHANGES[name](service).catch((error: Error) => {
    problem = error.message;
  });
  const tookMs = Math.round(performance.now() - startMs);
  await delay(1_000);
  const told = await load.stop();
  const failed = failuresIn(told);
  const isGood = failed === 0 && problem === undefined;
  return { name, tookMs, told, failed, isGood, problem, ends: await abnormalEnds(test) };
}

/** @returns Milliseconds until all nodes have a ready task less. */
async function untilTaskMissed({ lab }: TestLab): Promise<number> {
  const startMs = performance.now();
  const tookMs = () => Math.round(performance.now() - startMs);
  const waits = lab.nodes.map(async ({ socket }) => {
    while ((await portStatus(socket))?.backends.ready === REPLICAS && tookMs() < 10_000)
      await delay(5);
  });
  await Promise.all(waits);
  return tookMs();
}

async function runKill(name: KillName, context: CaseContext): Promise<CaseResult> {
  const { test, service, flags } = context;
  const kill: Kill = KILLS[name];
  // A restarted node receives tasks only when the service changes.
  if ((await service.pidsOn(kill.node)).length === 0) await service.force();
  const pid = await service.victim(kill.node);
  const remaining = name === 'kill-task' ? NODES : ['node1', 'node2'];
  const load = await startLoad(test, remaining, flags);
  await delay(2_000);
  const killedAtMs = load.nowMs();
  await kill.cause(test, pid);
  const [knownMs] = await Promise.all([
    name === 'kill-task' ? untilTaskMissed(test) : undefined,
    delay(10_000),
  ]);
  const told = await load.stop();
  await kill.recover?.(test, flags.driver);
  await service.untilConverged();
  const lastFailedMs = told.new?.lastFailedMs ?? null;
  const outageMs = lastFailedMs === null ? 0 : Math.max(0, lastFailedMs - killedAtMs);
  const isGood = outageMs < (name === 'kill-task' ? EXIT_MS_MAX : OUTAGE_MS_MAX);
  return { name, killedAtMs, told, failed: failuresIn(told), outageMs, knownMs, isGood };
}

/** Runs a load that is not measured until tasks are warm and no backend is ejected; re-admission needs traffic. */
async function warmUp(test: TestLab, flags: Flags): Promise<void> {
  const load = await startLoad(test, NODES, flags);
  try {
    await delay(WARM_UP_MS);
    await until(
      'no healthy task is ejected',
      { timeoutMs: CONVERGED_MS_MAX, pollMs: 500 },
      async () => {
        const ports = await Promise.all(test.lab.nodes.map(({ socket }) => portStatus(socket)));
        return ports.every((port) => port?.backends.ejected === 0);
      },
    );
  } finally {
    await load.stop();
  }
}

/** Makes one task of six sick for a while, and measures when it stops and starts receiving requests. */
async function runSickness(name: SicknessName, context: CaseContext): Promise<CaseResult> {
  const { test, service, flags } = context;
  await warmUp(test, flags);
  const pid = await service.victim();
  const slot = /(?:^|\0)SLOT=(\d+)/.exec(readFileSync(`/proc/${pid}/environ`, 'latin1'))?.[1];
  const load = await startLoad(test, NODES, flags, { timeoutMs: 4_000, keepsAll: true });
  await delay(SICK_AFTER_MS);
  const [sickSignal, healthySignal] = SICKNESSES[name];
  const sickMs = load.nowMs();
  process.kill(pid, sickSignal);
  await delay(SICK_MS);
  const healthyMs = load.nowMs();
  process.kill(pid, healthySignal);
  await delay(READMITTED_MS_MAX);
  const { all, ...told } = await load.stop<LoadReport & { readonly all: RequestRecord[] }>();
  const affected = all.filter(
    ([startMs, tookMs, by]) =>
      startMs < healthyMs - SICK_MS / 4 &&
      startMs + tookMs > sickMs &&
      // Quick responses of the sick task were in progress when the signal arrived.
      (by === null || (by === slot && tookMs >= AFFECTED_MS)),
  );
  const lastGivenMs = Math.max(0, ...affected.map(([startMs]) => startMs - sickMs));
  const backMs = all
    .filter(([startMs, , by]) => startMs > healthyMs && by === slot)
    .map(([startMs]) => startMs - healthyMs)
    .sort((a, b) => a - b);
  // 80 % of a task's equal share of the requests in 100 ms.
  const fullShare = Math.floor((flags.rate / REPLICAS) * 0.08);
  const fullMs = backMs.find((ms, i) => (backMs[i + fullShare] ?? Infinity) - ms < 100);
  return {
    name,
    told,
    failed: failuresIn(told),
    sick: { lastGivenMs, affected: affected.length, backMs: backMs[0], fullMs },
    isGood: lastGivenMs < EJECTED_MS_MAX && fullMs !== undefined,
  };
}

const isIn = <Cases extends object>(cases: Cases, name: PropertyKey): name is keyof Cases =>
  name in cases;

function run(name: CaseName, context: CaseContext): Promise<CaseResult> {
  if (isIn(CHANGES, name)) return runChange(name, context);
  return isIn(KILLS, name) ? runKill(name, context) : runSickness(name, context);
}

function summaryOf({ tookMs, outageMs, knownMs, sick }: CaseResult): string {
  if (sick !== undefined)
    return (
      `last request ${sick.lastGivenMs} ms after the task became sick (${sick.affected} affected), ` +
      `first ${sick.backMs} ms after its recovery, full share after ${sick.fullMs} ms`
    );
  if (outageMs === undefined) return `took ${tookMs} ms`;
  const known = knownMs === undefined ? '' : `, known to all nodes after ${knownMs} ms`;
  return `new connections failed for ${outageMs} ms${known}`;
}

function print(result: CaseResult): void {
  const { name, told, failed, isGood, problem, ends = {} } = result;
  const kinds = Object.entries(told).map(
    ([kind, { count, p50Ms, p99Ms, maxMs, failed: lost }]) =>
      `${kind} ${count} (failed ${lost}, p50 ${p50Ms} p99 ${p99Ms} max ${maxMs} ms)`,
  );
  const lines = [
    `${isGood ? 'ok  ' : 'FAIL'} ${name.padEnd(12)} failed ${failed}, ${summaryOf(result)}: ${kinds.join('; ')}`,
  ];
  if (problem !== undefined) lines.push(`       ${problem}`);
  if (!isGood && Object.keys(ends).length > 0)
    lines.push(`       abnormal flow ends since the start: ${JSON.stringify(ends)}`);
  for (const { failures } of Object.values(told))
    lines.push(...failures.slice(0, 8).map((line) => `       ${line}`));
  process.stdout.write(`${lines.join('\n')}\n`);
}

export async function ingress(args: string[]): Promise<void> {
  const flags = readFlags(args);
  requireRoot();
  requireTools(['ip', 'nsenter', 'docker', 'cc']);
  const results: CaseResult[] = [];
  await withLab({ driver: flags.driver, keep: flags.keep }, async (test) => {
    const service = new Service(test, flags.downloadMs);
    // A stopping task completes its downloads first.
    const graceSeconds = Math.ceil(12 + flags.downloadMs / 1_000);
    const options = ['--stop-grace-period', `${graceSeconds}s`, '--update-monitor', '500ms'];
    await service.create(...options, ...(flags.health ? HEALTH_CHECK : []));
    for (let round = 0; round < flags.rounds; round += 1)
      for (const name of flags.cases) {
        const result = await run(name, { test, service, flags });
        results.push(result);
        if (!flags.json) print(result);
      }
    if (flags.json) process.stdout.write(`${JSON.stringify(results, null, 2)}\n`);
    process.exitCode = results.every(({ isGood }) => isGood) ? 0 : 1;
  }).finally(closeConnections);
}
