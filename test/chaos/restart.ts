import { setTimeout as delay } from 'node:timers/promises';
import { countOf, numberOf, progress, readOptions } from '../../bench/support/command-line.js';
import { outputOf } from '../../bench/support/run.js';
import { compileLoad, requireRoot, requireTools } from '../../bench/support/tools.js';
import { netnsPath } from '../../src/cli/lab/tools.js';
import { bodyOf, call, closeConnections, outcomeOf } from './api.js';
import type { OpenFlowsOptions, OpenFlowsReport } from './programs/open-flows.js';
import {
  type CaseResult,
  COMMON_HELP,
  COMMON_OPTIONS,
  commonFlags,
  programPath,
  Results,
  startProgram,
  type TestLab,
  withLab,
} from './test-lab.js';

const GAP_MS_MAX = 100;
/** Replies that are in flight when the proxy process is replaced are lost; a busy task is this late. */
const BUSY_REPLY_MS = 1000;

const HELP = `npm run chaos -- restart: connections, requests, datagrams and name look-ups while agents restart

Each node in turn is restarted in three ways: SIGTERM, 'shoal agent --replace' with a new proxy process as in an
upgrade, and SIGKILL. No connection may be lost, no request or look-up fail, no task restart, no counter of a
published port fall, and no UDP flow change its task or pause for ${GAP_MS_MAX} ms. With --driver native or portable the overlay pauses with
the agent: datagrams may be lost, and the client vip, whose connections would be reset, is left out.

  --only LIST       clients, which share the load equally:
                    outside: another host, to the published ports of all nodes
                    vip: a namespace on node1, to the virtual IPs; it also looks up names
                    proxy: node1 itself, to its published ports on loopback
  --restarts N      default 20
  --nodes N         default 3; each runs one task of each service
  --connections N   open connections (default 10000)
  --rate N          requests per second, each on a new connection (default 1000)
  --datagrams N     per second (default 1000)
  --away-seconds N  time without an agent after a signal (default 1)
  --no-targets      for a busy machine: late datagrams are no pause, and an upgrade may cost
                    the proxy the replies of ${BUSY_REPLY_MS} ms
${COMMON_HELP}
Exit code 1: something was lost; 2: wrong arguments or a missing tool.
`;

const CLIENTS = ['outside', 'vip', 'proxy'] as const;
const KINDS = ['SIGTERM', 'replace', 'SIGKILL'] as const;
/** Published, and of the tasks. */
const PORTS = { web: 80, echo: 81 } as const;
const OUTSIDE_CIDR = '10.213.255.1/16';
const REQUEST_MS_MAX = 30_000;
const WAIT_MS_MAX = 90_000;

function readFlags(args: string[]) {
  const values = readOptions(
    HELP,
    {
      ...COMMON_OPTIONS,
      restarts: { type: 'string', default: '20' },
      nodes: { type: 'string', default: '3' },
      connections: { type: 'string', default: '10000' },
      rate: { type: 'string', default: '1000' },
      datagrams: { type: 'string', default: '1000' },
      'away-seconds': { type: 'string', default: '1' },
      'no-targets': { type: 'boolean', default: false },
    },
    args,
  );
  const common = commonFlags(values, CLIENTS);
  const isUserspace = common.driver !== 'auto';
  return {
    ...common,
    ...(isUserspace && values.only === undefined && { cases: ['outside', 'proxy'] as const }),
    isUserspace,
    restarts: countOf('restarts', values.restarts),
    nodes: countOf('nodes', values.nodes, { min: 2, max: 16 }),
    connections: countOf('connections', values.connections),
    rate: countOf('rate', values.rate),
    datagrams: countOf('datagrams', values.datagrams),
    awayMs: numberOf('away-seconds', values['away-seconds'], { max: 50 }) * 1000,
    hasTargets: !values['no-targets'],
  };
}
type Flags = ReturnType<typeof readFlags>;

/** Asks a node until its answer is accepted. */
async function ask<Value>(
  { lab, ending }: TestLab,
  node: string,
  path: string,
  isAccepted: (value: Value) => boolean = () => true,
): Promise<Value> {
  for (const endMs = performance.now() + WAIT_MS_MAX; ; await delay(100, 0, { signal: ending })) {
    const value = bodyOf<Value>(await call(lab.node(node).socket, 'GET', path));
    if (value !== undefined && isAccepted(value)) return value;
    if (performance.now() > endMs) throw new Error(`${node} ${path}: ${JSON.stringify(value)}`);
  }
}

interface Task {
  readonly ID: string;
  readonly Status: { readonly State: string; readonly ContainerStatus?: { readonly PID: number } };
}

/** Ids and pids, once all tasks run. */
async function runningTasks(test: TestLab): Promise<string[]> {
  const running = (tasks: Task[]) => tasks.filter(({ Status }) => Status.State === 'running');
  const count = 2 * test.lab.nodes.length;
  const tasks = await ask<Task[]>(test, 'node1', '/tasks', (all) => running(all).length === count);
  return running(tasks).map(({ ID, Status }) => `${ID} ${Status.ContainerStatus?.PID}`);
}

interface Status {
  readonly managerReachable?: boolean;
  readonly members: readonly { readonly state: string }[];
  readonly ingress: {
    readonly ports: readonly {
      readonly accepted: number;
      readonly openAt: readonly string[];
      readonly backends: { readonly ready: number };
    }[];
  };
}

/** Waits until the node knows all nodes and tasks. @returns The flows that its ports have accepted. */
async function untilComplete(test: TestLab, node: string): Promise<number> {
  const count = test.lab.nodes.length;
  const { ingress } = await ask<Status>(
    test,
    node,
    '/shoal/v1/status',
    ({ managerReachable, members, ingress }) =>
      managerReachable === true &&
      members.filter(({ state }) => state === 'alive').length === count &&
      ingress.ports.length > 0 &&
      ingress.ports.every(({ backends, openAt }) => backends.ready === count && openAt.length > 0),
  );
  return ingress.ports.reduce((sum, { accepted }) => sum + accepted, 0);
}

async function createServices(test: TestLab): Promise<void> {
  await test.docker('network', 'create', '--driver', 'overlay', '--attachable', 'mesh');
  const create = (name: keyof typeof PORTS, ...rest: string[]) =>
    test.docker(
      ...['service', 'create', '--detach', '--name', name, '--network', 'mesh', '--mode', 'global'],
      ...['--env', 'SLOT={{.Node.Hostname}}', '--publish', `${PORTS[name]}:${PORTS[name]}`],
      ...rest,
    );
  await create('web', 'host', compileLoad('http-task'), String(PORTS.web));
  const udp = `${PORTS.echo}:${PORTS.echo}/udp`;
  await create('echo', '--publish', udp, 'host', process.execPath, programPath('flow-server'));
}

interface Client {
  readonly netns: string;
  /** Addresses of the services. */
  readonly web: readonly string[];
  readonly echo: readonly string[];
  readonly names?: OpenFlowsOptions['names'];
}

async function placeClient(test: TestLab, name: (typeof CLIENTS)[number]): Promise<Client> {
  const { lab } = test;
  const first = lab.node('node1').netns;
  if (name === 'proxy') return { netns: first, web: ['127.0.0.1'], echo: ['127.0.0.1'] };
  // The lab removes all namespaces with its prefix.
  const netns = first.replace(/node1$/, name === 'outside' ? 'wire' : 'client');
  if (name === 'outside') {
    await outputOf(['ip', '-n', netns, 'address', 'add', OUTSIDE_CIDR, 'dev', 'br0']);
    const addresses = lab.nodes.map(({ address }) => address);
    return { netns, web: addresses, echo: addresses };
  }
  await outputOf(['ip', 'netns', 'add', netns]);
  const body = { network: 'mesh', target: { kind: 'netns', path: netnsPath(netns) }, aliases: [] };
  const reply = await call(lab.node('node1').socket, 'POST', '/shoal/v1/attachments', {
    body,
    timeoutMs: WAIT_MS_MAX,
  });
  if (outcomeOf(reply) !== 'done') throw new Error(`cannot attach: ${JSON.stringify(reply)}`);
  return {
    netns,
    web: [await test.vipOf('web', 'mesh')],
    echo: [await test.vipOf('echo', 'mesh')],
    names: { web: 1, 'tasks.echo': lab.nodes.length },
  };
}

/** @returns Stops the client, and judges its report. */
async function startClient(
  name: string,
  { netns, web, echo, names = {} }: Client,
  flags: Flags,
): Promise<() => Promise<CaseResult>> {
  const share = (total: number) => Math.ceil(total / flags.cases.length);
  // Otherwise closed connections use up the client's ports within a minute, and each connect(2) searches them all.
  await outputOf(['nsenter', `--net=${netnsPath(netns)}`, 'sysctl', 'net.ipv4.tcp_tw_reuse=1']);
  const open = await startProgram(netns, 'open-flows', {
    hosts: echo,
    port: PORTS.echo,
    connections: share(flags.connections),
    datagramsPerSecond: share(flags.datagrams),
    names,
  } satisfies OpenFlowsOptions);
  const load = await startProgram(netns, 'http-load', {
    targets: web.map((address) => `${address}:${PORTS.web}`),
    rate: share(flags.rate),
    timeoutMs: REQUEST_MS_MAX,
    onceTool: compileLoad('http-once'),
  });
  return async () => {
    const [flows, { new: requests }] = await Promise.all([
      open.stop<OpenFlowsReport>(),
      load.stop(),
    ]);
    const parts = [
      `${flows.lostConnections} of ${flows.connections} connections lost`,
      `${requests?.failed} of ${requests?.count} requests failed (slowest ${requests?.maxMs} ms)`,
      `${flows.lostDatagrams} of ${flows.datagrams} datagrams lost (longest gap ${flows.gapMs} ms at ${flows.gapAtMs} ms, ${flows.moves} changes of task)`,
      ...(flows.lookups > 0 ? [`${flows.failedLookups} of ${flows.lookups} look-ups failed`] : []),
    ];
    const failures = [...flows.failures, ...(requests?.failures.slice(0, 8) ?? [])];
    const lossMsMax = name === 'proxy' ? BUSY_REPLY_MS : GAP_MS_MAX;
    const isSteady = flags.hasTargets ? flows.gapMs < GAP_MS_MAX : flows.lossMs < lossMsMax;
    const isGood =
      requests?.failed === 0 &&
      flows.lostConnections + flows.moves + flows.failedLookups === 0 &&
      (isSteady || flags.isUserspace);
    return {
      name,
      isGood,
      text: [parts.join(', '), ...failures].join('\n       '),
      flows,
      requests,
    };
  };
}

/** @returns The restarts after which a node had counted fewer flows than before. */
async function restartAgents(
  test: TestLab,
  { restarts, nodes, driver, awayMs }: Flags,
): Promise<number> {
  const { lab, ending } = test;
  const startMs = performance.now();
  const threads = new Map<string, number>();
  let fallen = 0;
  for (let i = 0; i < restarts; i++) {
    const kind = KINDS[i % KINDS.length] ?? 'SIGTERM';
    const node = `node${1 + (Math.floor(i / KINDS.length) % nodes)}`;
    const accepted = await untilComplete(test, node);
    progress(`${Math.round(performance.now() - startMs)} ms: ${kind} ${node}`);
    // Like another version, another number of threads needs a new proxy process.
    if (kind === 'replace') threads.set(node, threads.get(node) === 1 ? 2 : 1);
    else await lab.signalAgent(node, kind).then(() => delay(awayMs));
    ending.throwIfAborted();
    await lab.replaceAgent(node, { driver, extraFlags: threadFlags(threads.get(node)) });
    if ((await untilComplete(test, node)) < accepted) fallen += 1;
    for (const { name } of lab.nodes) await untilComplete(test, name);
  }
  return fallen;
}

const threadFlags = (count = 2) => ['--ingress-threads', String(count)];

export async function restart(args: string[]): Promise<void> {
  const flags = readFlags(args);
  requireRoot();
  requireTools(['ip', 'nsenter', 'docker', 'cc', 'sysctl']);
  const { driver, keep, nodes, restarts } = flags;
  const results = new Results(flags.json);
  await withLab({ driver, keep, nodes, extraFlags: threadFlags() }, async (test) => {
    await createServices(test);
    const before = await runningTasks(test);
    const stops = await Promise.all(
      flags.cases.map(async (name) => startClient(name, await placeClient(test, name), flags)),
    );
    const fallen = await restartAgents(test, flags);
    await delay(flags.awayMs);
    for (const result of await Promise.all(stops.map((stop) => stop()))) results.add(result);
    const restarted = (await runningTasks(test)).filter((task) => !before.includes(task)).length;
    const text = `${restarts} restarts, ${restarted} of ${before.length} tasks restarted, counters fell ${fallen} times`;
    results.add({ name: 'agents', isGood: restarted + fallen === 0, text, restarted, fallen });
    results.finish();
  }).finally(closeConnections);
}
