import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { findProxies } from '../../src/data-process/processes.ts';
import type { Lab } from '../../src/lab/lab.ts';
import { runIp } from '../../src/lab/tools.ts';
import type { TestLab } from '../e2e/support/lab.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { countOf, progress, readOptions } from '../support/command-line.ts';
import { compileLoad } from '../support/compile.ts';
import { requireRoot, requireTools } from '../support/require-tools.ts';
import { until } from '../support/until.ts';
import { bodyOf, call, closeConnections } from './api.ts';
import { type CaseResult, COMMON_HELP, COMMON_OPTIONS, commonFlags, Results } from './cases.ts';
import { failuresIn, startHttpLoad } from './lab-programs.ts';
import { docker } from './services.ts';
import { withLab } from './with-lab.ts';

const PORT = 8080;
const MANAGERS = ['node1', 'node2', 'node3'];
const WORKER = 'node4';
const NODES = [...MANAGERS, WORKER];
const SECONDS = [1, 2, 3, 5, 10, 15];
/** An agent needs 15 s to notice a silent manager by itself, and a lost node's tasks are replaced after 20 s. */
const LOSS_SECONDS = { short: 18, long: 30 };
const CALM_MS_MAX = 120_000;
/** `eager` shows each time that a healthy node counts as down, which the default would hide. */
const SERVICES = {
  web: ['--replicas', `${NODES.length}`, '--publish', `${PORT}:80`],
  eager: ['--replicas', `${NODES.length}`, '--label', 'shoal.replace-after=0'],
  job: ['--mode', 'global-job'],
} as const;

const KINDS = ['link', 'host', 'agent', 'manager'] as const;
type Kind = (typeof KINDS)[number];
type Role = 'worker' | 'leader' | 'follower' | 'serving';
type Trial = readonly [kind: Kind, role: Role, seconds: number];

const SHORT: readonly Trial[] = [
  ['link', 'worker', 4],
  ['host', 'leader', 3],
  ['agent', 'follower', 6],
  ['manager', 'serving', LOSS_SECONDS.short],
];

const HELP = `npm run chaos -- hiccups: short outages, and losses of a manager, must move no task

Three managers and a worker run two services and a job under load. Each task notes its own start and stop. No task may
stop or get a second one on a node that stayed, or that returned within 15 s, and the job must run on everywhere. One
service has shoal.replace-after=0, so it may lose the tasks of the node that was away, but no others.

  link     the link is down                          for ${SECONDS.join(', ')} s each,
  host     the host is paused, as a virtual machine  at a worker, a follower
  agent    only the agent is frozen                  and the leader
  manager  a manager is off the wire for ${LOSS_SECONDS.long} s: the leader, and the one that serves the worker, in turn

  --only LIST    ${KINDS.join(',')}
  --losses N     losses of a manager (default 20)
  --short        one trial of each kind, in about a minute instead of half an hour
${COMMON_HELP}
Exit code 1: a task was stopped or doubled; 2: wrong arguments or a missing tool.
`;

function readFlags(args: string[]) {
  const values = readOptions(
    HELP,
    {
      ...COMMON_OPTIONS,
      losses: { type: 'string', default: '20' },
      short: { type: 'boolean', default: false },
    },
    args,
  );
  const flags = commonFlags(values, KINDS);
  const all = values.short ? SHORT : listTrials(countOf('losses', values.losses));
  return { ...flags, trials: all.filter(([kind]) => flags.cases.includes(kind)) };
}

function listTrials(losses: number): Trial[] {
  const hiccups = (['link', 'host', 'agent'] as const).flatMap((kind) =>
    SECONDS.flatMap((seconds) =>
      (['worker', 'follower', 'leader'] as const).map((role): Trial => [kind, role, seconds]),
    ),
  );
  const lossOf = (i: number): Trial => ['manager', i % 2 ? 'leader' : 'serving', LOSS_SECONDS.long];
  return [...hiccups, ...Array.from({ length: losses }, (_, i) => lossOf(i))];
}

/** Begins an outage of the node. @returns The function that ends it. */
async function interrupt(lab: Lab, kind: Kind, name: string): Promise<() => Promise<unknown>> {
  const { netns, dataDir, agent } = lab.node(name);
  const port = (change: string) =>
    runIp(netns.replace(/node\d+$/, 'wire'), [`link set p-${name} ${change}`]);
  if (kind === 'link') return port('down').then(() => () => port('up'));
  const processes = { agent: [agent], host: [agent, ...findProxies(dataDir)], manager: [] }[kind];
  const signal = (name: NodeJS.Signals) => {
    for (const one of processes) if (one !== undefined) process.kill(one.pid, name);
  };
  // A port without its bridge keeps its carrier, so the node sees only silence.
  if (kind !== 'agent') await port('nomaster');
  signal('SIGSTOP');
  return async () => {
    if (kind !== 'agent') await port('master br0');
    signal('SIGCONT');
  };
}

interface NodeJson {
  readonly Description: { readonly Hostname: string };
  readonly Status: { readonly State: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability: string };
}

interface TaskJson {
  readonly ID: string;
  readonly DesiredState: string;
  readonly Status: { readonly State: string };
}

/** A line that a task has written about itself. */
interface Note {
  readonly event: string;
  readonly service: string;
  readonly slot: string;
  readonly node: string;
  readonly id: string;
}

class Swarm {
  readonly #test: TestLab;
  readonly #file: string;

  constructor(test: TestLab, file: string) {
    this.#test = test;
    this.#file = file;
  }

  async create(): Promise<void> {
    const me = 'ME={{.Service.Name}} {{.Task.Slot}} {{.Node.Hostname}} {{.Task.ID}}';
    const note = (event: string) => `echo ${event} $ME >>${this.#file}`;
    for (const [name, options] of Object.entries(SERVICES)) {
      const program = name === 'web' ? `${compileLoad('http-task')} 80` : 'sleep 86400';
      const script = `trap '${note('stop')}; kill $!; exit 1' TERM; ${note('start')}; ${program} & wait`;
      await docker(
        this.#test,
        ...['service', 'create', '--detach', '--name', name, '--env', me, ...options],
        ...['--user=root', 'host', 'sh', '-c', script],
      );
    }
  }

  notes(): Note[] {
    const lines = readFileSync(this.#file, { encoding: 'utf8', flag: 'a+' }).split('\n');
    return lines.slice(0, -1).map((line) => {
      const words = line.split(' ');
      // A task of a global job has no slot.
      const [event = '', service = '', slot = ''] = words;
      const [node = '', id = ''] = words.slice(-2);
      return { event, service, slot, node, id };
    });
  }

  running(): Note[] {
    const notes = this.notes();
    const stopped = new Set(notes.flatMap(({ event, id }) => (event === 'stop' ? id : [])));
    return notes.filter(({ id }) => !stopped.has(id));
  }

  /** Waits until all nodes are ready, and the managers want exactly the tasks that run. @returns The leader. */
  async untilCalm(count = NODES.length * Object.keys(SERVICES).length): Promise<string> {
    const wait = {
      timeoutMs: CALM_MS_MAX,
      pollMs: 200,
      explain: () => JSON.stringify(this.running()),
    };
    return until('the swarm settles', wait, async () => {
      const nodes = (await this.#get<NodeJson[]>('/nodes')) ?? [];
      const tasks = (await this.#get<TaskJson[]>('/tasks')) ?? [];
      const leader = nodes.find(({ ManagerStatus }) => ManagerStatus?.Leader);
      const isUp = ({ Status, ManagerStatus }: NodeJson) =>
        Status.State === 'ready' && ManagerStatus?.Reachability !== 'unreachable';
      const wanted = tasks.filter(({ DesiredState }) => !/shutdown|remove/.test(DesiredState));
      const isCalm =
        nodes.every(isUp) &&
        [wanted, this.running()].every(({ length }) => length === count) &&
        wanted.every(({ Status }) => Status.State === 'running');
      return isCalm && (await this.#areAllAlive()) && leader?.Description.Hostname;
    });
  }

  /** Gives the node a task of each service again, because tasks do not move back. */
  async refill(node: string): Promise<void> {
    const has = (name: string) =>
      this.running().some((task) => task.service === name && task.node === node);
    const names = ['web', 'eager'].filter((name) => !has(name));
    if (names.length === 0) return;
    const scale = (count: number) =>
      docker(
        this.#test,
        'service',
        'scale',
        '--detach',
        ...names.map((name) => `${name}=${count}`),
      );
    await scale(0);
    await this.untilCalm(NODES.length * (Object.keys(SERVICES).length - names.length));
    await scale(NODES.length);
  }

  async choose(role: Role, leader: string): Promise<string> {
    if (role === 'worker') return WORKER;
    if (role === 'leader') return leader;
    const sockets = await this.#test.on(WORKER, 'ss', '-Htn', 'state', 'established');
    const serves = (name: string) => sockets.includes(`${this.#test.address(name)}:2377`);
    const fits = role === 'serving' ? serves : (name: string) => name !== leader;
    return MANAGERS.find(fits) ?? leader;
  }

  async #get<Value>(path: string, node = 'node1'): Promise<Value | undefined> {
    return bodyOf<Value>(await call(this.#test.lab.node(node).socket, 'GET', path));
  }

  async #areAllAlive(): Promise<boolean> {
    type Status = { managerReachable: boolean; members: { state: string }[] };
    const all = await Promise.all(NODES.map((node) => this.#get<Status>('/shoal/v1/status', node)));
    return all.every(
      (one) => one?.managerReachable && one.members.every(({ state }) => state === 'alive'),
    );
  }
}

async function runTrial(test: TestLab, swarm: Swarm, trial: Trial, isLast: boolean) {
  const [kind, role, seconds] = trial;
  const victim = await swarm.choose(role, await swarm.untilCalm());
  const mayMove = ({ service }: Note) =>
    (service === 'eager' && kind !== 'agent') || (service === 'web' && seconds > 15);
  const movable = swarm.running().filter((task) => task.node === victim && mayMove(task));
  const { length } = swarm.notes();
  // Sessions that have just carried a change are the last to notice a silence.
  await docker(test, 'service', 'update', '--detach', '--label-add', `trial=${Date.now()}`, 'web');
  const resume = await interrupt(test.lab, kind, victim);
  await delay(seconds * 1000).finally(resume);
  const returnedMs = performance.now();
  await swarm.untilCalm();
  const calmMs = Math.round(performance.now() - returnedMs);
  const wrong = swarm
    .notes()
    .slice(length)
    .filter(
      (note) => !movable.some((one) => one.service === note.service && one.slot === note.slot),
    )
    .map(({ event, service, slot, node }) => `${event} of ${service}.${slot} on ${node}`);
  if (!isLast) await swarm.refill(victim);
  return {
    name: `${kind} ${seconds} s, ${role} ${victim}`,
    isGood: wrong.length === 0,
    text: `${wrong.join(', ') || 'no task stopped or doubled'}; calm ${calmMs} ms after the return`,
    wrong,
    calmMs,
  } satisfies CaseResult;
}

export async function hiccups(args: string[]): Promise<void> {
  const { trials, driver, keep, json } = readFlags(args);
  requireRoot();
  requireTools(['ip', 'ss', 'nsenter', 'docker']);
  const results = new Results(json);
  const folder = makeTempDir('shoal-hiccups-');
  await withLab({ nodes: NODES.length, managers: MANAGERS.length, driver, keep }, async (test) => {
    const swarm = new Swarm(test, join(folder, 'notes'));
    await swarm.create();
    await swarm.untilCalm();
    const targets = NODES.map((name) => `${test.address(name)}:${PORT}`);
    const load = await startHttpLoad(test, { targets, rate: 100, keepAlive: 4 });
    for (const [i, trial] of trials.entries()) {
      progress(`trial ${i + 1} of ${trials.length}: ${trial.join(' ')}`);
      results.add(await runTrial(test, swarm, trial, i === trials.length - 1));
    }
    const report = await load.stop();
    const count = Object.values(report).reduce((sum, kind) => sum + kind.count, 0);
    const failed = failuresIn(report);
    // Requests from and to the node that is away fail, so their number is no verdict.
    results.add({ name: 'load', isGood: count > failed, text: `${failed} of ${count} failed` });
  }).finally(closeConnections);
  results.finish();
}
