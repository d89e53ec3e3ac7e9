import { appendFileSync, existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { Logger } from '../../../src/base/logger.ts';
import { parseTcpConnections } from '../../../src/dataplane/io/socket-table.ts';
import { formatSwarmFlows } from '../../../src/features/policy/cli/flows.ts';
import {
  describeGaps,
  EDGES_MAX,
  EdgeSum,
  FLOW_WINDOW_MS,
  FlowHistory,
  FlowTotals,
  formatEdgeKey,
  matchesFilter,
  nodeFlowsSchema,
  PAIR_PORTS_MAX,
  SERIES_MAX,
} from '../../../src/features/policy/index.ts';
import { FLOW_FILE, FlowFile } from '../../../src/features/policy/node/flow-recorder.ts';
import { exactly } from '../../support/exactly.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';
import { makeAnswer, makeEdge, NOW_MS } from './edges.ts';

const range = (count: number) => Array.from({ length: count }, (_, i) => i);
const sum = (edges: readonly { count: number }[]) =>
  edges.reduce((all, { count }) => all + count, 0);
const readAll = (history: FlowHistory, nowMs: number) => history.read(0, nowMs);

t.test(
  'a follower gets each flow once, the hour has them all, and a restart changes nothing',
  async (t) => {
    const take = fc.record({
      afterMs: fc.oneof(fc.nat(2000), fc.nat(900_000)),
      ports: fc.uniqueArray(fc.integer({ min: 1, max: 4 })),
      count: fc.integer({ min: 1, max: 9 }),
      saves: fc.boolean(),
    });
    await fc.assert(
      fc.property(fc.array(take, { maxLength: 80, size: 'max' }), (takes) => {
        const history = new FlowHistory(NOW_MS);
        const copy = (value: unknown) => JSON.parse(JSON.stringify(value));
        let lines = [copy(history.save('n'))];
        let [nowMs, cursor] = [NOW_MS, NOW_MS];
        const all: { atMs: number; count: number }[] = [];
        for (const { afterMs, ports, count, saves } of takes) {
          nowMs += afterMs + 1;
          const flows = ports.map((port) => makeEdge('a', 'b', port, { count }));
          const line = history.add(
            flows.map(({ open, firstMs, lastMs, nodes, ...flow }) => flow),
            0,
            nowMs,
          );
          lines = saves ? [copy(history.save('n'))] : [...lines, copy(line)];
          all.push({ atMs: nowMs, count: sum(flows) });
          const news = history.read(cursor, nowMs);
          if (sum(news.edges) !== sum(flows)) return false;
          cursor = news.cursor;
        }
        const hour = nodeFlowsSchema.parse(readAll(history, nowMs));
        const within = (ms: number) => sum(all.filter(({ atMs }) => atMs > nowMs - ms));
        const restored = readAll(FlowHistory.restore(lines, nowMs), nowMs);
        return (
          sum(hour.edges) >= within(FLOW_WINDOW_MS) &&
          sum(hour.edges) <= within(FLOW_WINDOW_MS + 60_000) &&
          JSON.stringify([restored.edges, restored.coveredMs]) ===
            JSON.stringify([hour.edges, hour.coveredMs])
        );
      }),
      { numRuns: fuzzRuns(200), seed: 1 },
    );
    t.pass();
  },
);

const flow = (source: string, port: number, destination = 'service:db') =>
  ({
    network: 'n',
    source,
    destination,
    protocol: 'tcp',
    port,
    verdict: 'denied',
    count: 1,
  }) as const;

t.test('the history is bounded, and says what it has lost', async (t) => {
  const history = new FlowHistory(NOW_MS);
  history.add([flow('service:api', 5432)], 0, NOW_MS);
  history.add(
    range(20_000).map((i) => flow('service:scan', i + 1)),
    0,
    NOW_MS,
  );
  history.add(
    range(100).map((i) => flow('service:api', 443, `outside:192.0.2.${i}`)),
    0,
    NOW_MS,
  );
  const { edges, uncounted } = readAll(history, NOW_MS + 9);
  t.equal(edges.length, 1 + 2 * (PAIR_PORTS_MAX + 1), 'a scan crowds out nothing');
  t.equal(edges.find(({ port }) => port === 0)?.count, 20_000 - PAIR_PORTS_MAX);
  t.match(edges.at(-1), { destination: 'outside:many', port: 443, count: 100 - PAIR_PORTS_MAX });
  t.equal(uncounted, 0);

  history.add(
    range(EDGES_MAX).map((i) => flow(`attachment:${i}`, 1)),
    7,
    NOW_MS + 10,
  );
  t.match(readAll(history, NOW_MS + 20), { edges: { length: EDGES_MAX }, uncounted: 20_108 });
  const laterMs = NOW_MS + FLOW_WINDOW_MS + 20;
  t.strictSame(readAll(history, laterMs).edges, []);
  for (let ms = 0; ms < 2 * FLOW_WINDOW_MS; ms += 1000)
    history.add([flow('service:scan', 99)], 0, laterMs + ms);
  const [[edge, points] = [], ...others] = history.save('n').edges;
  t.strictSame([edge?.port, others], [99, []], 'expired edges give their room back');
  t.ok(points!.length / 2 < 95, 'an edge has a point for each minute, and those of the last 30 s');
});

t.test('a clock that was set back hides no flow', async (t) => {
  const history = new FlowHistory(NOW_MS);
  history.add([flow('a', 1)], 0, NOW_MS + 5000);
  const nowMs = NOW_MS - 86_400_000;
  const restored = FlowHistory.restore([history.save('n')], nowMs);
  restored.add([flow('a', 1)], 0, nowMs + 1000);
  t.match(readAll(restored, nowMs + 1000), {
    coveredMs: 6000,
    edges: exactly([{ count: 2, firstAgeMs: 1000 }]),
  });
});

t.test(
  'the file outlasts a killed agent, stays small, and is never taken for that of another node',
  async (t) => {
    const dir = t.testdir();
    const path = join(dir, FLOW_FILE);
    const warnings: unknown[] = [];
    const open = () =>
      new FlowFile(dir, {
        warn: (_: object, text: string) => warnings.push(text),
      } as unknown as Logger);
    t.strictSame(open().read('n'), []);
    const [file, history] = [open(), new FlowHistory(NOW_MS)];
    for (const i of range(3000))
      file.append(history.add([flow('a', 1)], 0, NOW_MS + i * 1000), () => history.save('n'));
    t.ok(statSync(path).size < 270_000);
    appendFileSync(path, '{"schema":1,"ed');
    const nowMs = NOW_MS + 3_000_000;
    t.equal(sum(readAll(FlowHistory.restore(open().read('n'), nowMs), nowMs).edges), 3000);
    t.strictSame([open().read('other'), warnings], [[], []]);
    writeFileSync(path, readFileSync(path, 'utf8').replace('"tcp"', '7'));
    t.strictSame([open().read('n'), warnings], [[], ['saved flows are corrupt: ignored']]);
    file.remove();
    t.notOk(existsSync(path));
  },
);

t.test('the metrics have a bounded number of series, and lose no count', async (t) => {
  const totals = new FlowTotals();
  totals.add(
    range(2000).flatMap((i) => [flow(`attachment:${i}`, 1), flow(`service:s${i}`, 1)]),
    3,
    NOW_MS,
  );
  const series = totals.list();
  t.equal(series.length, SERIES_MAX + 1);
  t.strictSame(series[0], {
    labels: { source: 'attachment:*', destination: 'db', verdict: 'denied' },
    value: 2000,
  });
  t.strictSame([sum(series.map(({ value }) => ({ count: value }))), totals.uncounted], [4000, 3]);
  totals.add([flow('service:new', 1)], 0, NOW_MS + FLOW_WINDOW_MS);
  t.strictSame(
    totals.list().map(({ labels }) => labels.source),
    ['new'],
  );
});

t.test('sums the nodes, puts denials first, and names what is missing', async (t) => {
  const edges = new EdgeSum(NOW_MS);
  const allowed = { ...flow('service:api', 5432), verdict: 'allowed' } as const;
  const open = { ...allowed, count: 0, open: 4, firstAgeMs: 0, lastAgeMs: 0 };
  edges.add('b', {
    edges: [{ ...allowed, firstAgeMs: 9000, lastAgeMs: 5000 }, open],
    uncounted: 2,
  });
  const denied = { ...flow('attachment:\x1b[2J', 0), firstAgeMs: 70_000, lastAgeMs: 65_000 };
  edges.add('a', { edges: [{ ...allowed, firstAgeMs: 7000, lastAgeMs: 0 }, denied], uncounted: 0 });
  const flows = edges.list();
  t.match(flows[1], {
    count: 2,
    open: 4,
    firstMs: NOW_MS - 9000,
    lastMs: NOW_MS,
    nodes: exactly(['a', 'b']),
  });
  t.equal(new Set(flows.map(formatEdgeKey)).size, 2);
  t.strictSame(
    formatSwarmFlows(makeAnswer(flows, { total: 5 }))
      .split('\n')
      .map((line) => line.split(/ {2,}/)),
    [
      ['SOURCE', 'DESTINATION', 'PORT', 'NETWORK', 'VERDICT', 'FLOWS', 'OPEN', 'LAST'],
      ['attachment:\\x1b[2J', 'db', 'many/tcp', 'n', 'denied', '1', '-', '1m5s ago'],
      ['api', 'db', '5432/tcp', 'n', 'allowed', '2', '4', 'now'],
      ['… and 3 more: use a filter or --limit'],
    ],
  );
  const nodes = [
    { id: '', name: 'a', fromMs: NOW_MS - FLOW_WINDOW_MS },
    { id: '', name: 'b', fromMs: NOW_MS - 100_000 },
    ...['c', 'd'].map((name) => ({ id: '', name, error: 'is down' })),
  ];
  t.strictSame(describeGaps(makeAnswer([], { nodes, uncounted: edges.uncounted })), [
    'b has counted for only 2 min',
    'each of c, d is missing, because it is down',
    '2 flows are missing, because a flow counter table was full',
  ]);
  for (const [filter, wanted] of [
    [{ service: 'api' }, true],
    [{ service: 'service:db', network: 'n', verdicts: ['allowed', 'denied'] }, true],
    [{ service: 'attachment:api' }, false],
    [{ network: 'm' }, false],
    [{ verdicts: ['denied'] }, false],
  ] as const)
    t.equal(matchesFilter(filter, allowed), wanted, JSON.stringify(filter));
});

t.test('finds the accepted connections in the table of the kernel', async (t) => {
  const mapped = (hex: string) => `0000000000000000FFFF0000${hex}`;
  const lines = [
    '00000000:1538 00000000:0000 0A',
    '0501000A:1538 0601000A:C001 01',
    '0501000A:1538 0601000A:C002 01',
    '0501000A:1538 0701000A:C003 06',
    '0501000A:C004 0801000A:0050 01',
    `${mapped('0501000A')}:1538 ${mapped('0901000A')}:C005 01`,
    '000000FD000000000000000005000000:1538 000000FD000000000000000006000000:C006 01',
  ];
  t.strictSame(parseTcpConnections(lines.map((line, i) => `  ${i}: ${line} 00:00`).join('\n')), [
    { local: '10.0.1.5', remote: '10.0.1.6', port: 5432, count: 2 },
    { local: '10.0.1.5', remote: '10.0.1.9', port: 5432, count: 1 },
    { local: 'fd00::5', remote: 'fd00::6', port: 5432, count: 1 },
  ]);
});
