/** A command shows the same data on a terminal and in a pipe. Only colour, line breaks and paging may differ. */
import { stripVTControlCharacters } from 'node:util';
import t from 'tap';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import { makeEdge } from '../features/policy/edges.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { makeOverview, makeProblem, NOW_MS } from './overviews.ts';
import { startOnTerminal } from './pty.ts';
import { fakeAgent, scratch } from './shoal.ts';

const ContainerSpec = { Image: 'docker.io/library/nginx:1' };
const publish = (PublishedPort: number) => ({ Protocol: 'tcp', PublishedPort, TargetPort: 80 });
const SERVICE = {
  ID: 's',
  Spec: {
    Name: 'shop_web',
    Mode: { Replicated: { Replicas: 1 } },
    TaskTemplate: { ContainerSpec, Placement: { MaxReplicas: 1 } },
  },
  Endpoint: { Ports: [8080, 8081].map(publish) },
  ServiceStatus: { RunningTasks: 1, DesiredTasks: 1 },
};
const TASK = {
  ...{ ID: 't', ServiceID: 's', NodeID: 'n', Slot: 1, DesiredState: 'running' },
  Spec: { ContainerSpec },
  Status: {
    State: 'running',
    Timestamp: '2020-01-01T00:00:00Z',
    PortStatus: { Ports: [publish(9090)] },
  },
};
const NODE = {
  ID: 'n',
  Spec: { Role: 'worker', Availability: 'active' },
  Description: { Hostname: 'node1' },
  Status: { State: 'ready' },
};
const overview = makeOverview(2, 1);
const port = { port: 'tcp/80', serviceName: 'shop_web' };

/** The first entry whose key begins a request's path answers it. */
const ANSWERS = Object.entries({
  '/shoal/v1/overview': {
    ...overview,
    problems: [makeProblem()],
    services: overview.services.map((one) => ({ ...one, id: 's', isDeaf: true })),
  },
  '/shoal/v1/status': { state: 'active', rttMs: 1.23456 },
  '/shoal/v1/history': [
    {
      version: 9,
      atMs: 0,
      kind: 'node_create',
      action: 'create',
      objectKind: 'node',
      id: 'n',
      name: 'node1',
    },
  ],
  '/shoal/v1/ports': [
    {
      ...port,
      newFlows: 9,
      openFlows: 2,
      refused: {},
      connects: 8,
      failedConnects: 0,
      readyTasks: 1,
      openAt: ['::'],
      path: 'kernel',
    },
  ],
  '/shoal/v1/flows': {
    total: 1,
    flows: [
      {
        ...port,
        client: '192.0.2.1',
        clientPort: 4000,
        taskId: 't',
        taskName: 'shop_web.1',
        ageMs: 0,
      },
    ],
  },
  '/shoal/v1/swarm-flows': {
    ...{ scope: 'swarm', fromMs: NOW_MS - 60_000, toMs: NOW_MS, nodes: [], total: 1 },
    flows: [makeEdge('shop_web', 'shop_db', 5432, { verdict: 'denied' })],
  },
  '/shoal/v1/faults': {
    unreachable: [],
    faults: [
      {
        ...parseFault({ fault: 'partition task:db.1' }),
        ...{ id: 'f', by: 'root', state: 'active', leftMs: 1000, subjects: [] },
        affected: { count: 7, unit: 'packets', isPartial: false },
      },
    ],
  },
  '/services/': SERVICE,
  '/services': [SERVICE],
  '/tasks': [TASK],
  '/nodes/': NODE,
  '/nodes': [NODE],
  '/info': { Swarm: { NodeID: 'n' } },
});

/** Command lines, each with something that it must show. */
const COMMANDS: Readonly<Record<string, RegExp>> = {
  status: /^Swarm is failing.* NODE ROLE STATE/,
  'status --short': /^Swarm is failing/,
  'status --all': /^verdict: failing/,
  'status --json': /^{ "verdict": "failing", "problems": \[.*"rttMs": 1.23456/,
  'status --wait --timeout 1s --short': /^waiting: /,
  flows: /shop_db .* denied .* Flows of the last/,
  'flows --json': /"scope": "swarm"/,
  'flows --open': /shop_web\.1/,
  history: /node node1 .*joined/,
  'history --all': /node_create/,
  'top services': /TOTAL .* PATH .* kernel/,
  'fault ls': /AFFECTED PATHS .* 7 packets/,
  'service ls': /1\/1 \(max 1 per node\) nginx:1 \*:8080-8081->80\/tcp/,
  'stack services shop': /\(max 1 per node\)/,
  'service ps shop_web': /PORTS .* \*:9090->80\/tcp/,
  'stack ps shop': /\*:9090->80\/tcp/,
  'node ps': /\*:9090->80\/tcp/,
  'node ls': /node1 Ready/,
  'service create --name shop_web nginx': /is not listening on its target port/,
  'lab env --dir "$EMPTY"': /false; shoal: no lab/,
};

const wordsOf = (output: string): string =>
  stripVTControlCharacters(output).trim().split(/\s+/).join(' ');

t.test('a terminal and a pipe get the same data', { skip: skipUnless('script') }, async (t) => {
  const agent = await fakeAgent(t, ({ path }) => {
    const [, body] = ANSWERS.find(([start]) => path.startsWith(start)) ?? [];
    return { status: body === undefined ? 404 : 200, body };
  });
  const env = { SHOAL_SOCKET: agent.socket, EMPTY: scratch(t) };
  const show = async (line: string) =>
    wordsOf((await startOnTerminal(t, `stty cols 500 rows 500; ${line}`, env).finished).output);
  for (const [line, expected] of Object.entries(COMMANDS)) {
    const [onTerminal, inPipe] = await Promise.all([
      show(`$SHOAL ${line}`),
      show(`$SHOAL ${line} </dev/null 2>&1 | cat`),
    ]);
    t.match(onTerminal, expected, line);
    t.equal(inPipe, onTerminal, `${line} | cat`);
  }
});

t.test(
  'colour follows the stream and the environment',
  { skip: skipUnless('script') },
  async (t) => {
    const agent = await fakeAgent(t, () => ({ status: 200, body: overview }));
    for (const [line, hasColour] of [
      ['$SHOAL status', true],
      ['NO_COLOR= $SHOAL status', true],
      ['NO_COLOR=1 $SHOAL status', false],
      ['TERM=dumb $SHOAL status', false],
      ['$SHOAL status | cat', false],
      ['FORCE_COLOR=1 $SHOAL status | cat', true],
    ] as const) {
      const { output } = await startOnTerminal(t, line, { SHOAL_SOCKET: agent.socket }).finished;
      t.match(output, 'Swarm is healthy');
      t.equal(output.includes('\x1b'), hasColour, line);
    }
  },
);
