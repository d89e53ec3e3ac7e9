import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { evaluateExpectation, parseExpectations } from '../../src/bench/cli/expect.ts';
import { roundsOf } from '../../src/bench/cli/mesh.ts';
import { chooseNodes, type ListedNode } from '../../src/bench/cli/nodes.ts';
import { parseQuantity } from '../../src/bench/cli/quantities.ts';
import { Report } from '../../src/bench/cli/report.ts';
import { type Result, type ResultRow, readResult } from '../../src/bench/cli/result.ts';
import { runSwarmBench } from '../../src/bench/cli/run.ts';
import { Volume } from '../../src/bench/cli/session.ts';
import { BENCHES } from '../../src/bench/core/metrics.ts';
import { distributionOf } from '../../src/bench/wire/protocol.ts';
import { CliError } from '../../src/cli/error.ts';
import { fc } from '../support/properties.ts';

const USAGE = { code: 'CLI_USAGE' };

const rowOf = (from: string, to: string, tcp1: number, underlay?: number): ResultRow => ({
  from,
  to,
  values: { tcp1, p99: 2 },
  latencies: { idle: distributionOf([1, 2, 3])! },
  baseline: { values: underlay === undefined ? {} : { tcp1: underlay }, latencies: {} },
});

const resultOf = (...rows: ResultRow[]): Result => ({
  format: 1,
  bench: 'mesh',
  version: '1',
  startedAt: '2026-01-01T00:00:00Z',
  tookMs: 1000,
  settings: { durationMs: 1000, bitsPerSecond: 0, parallel: 1 },
  drivers: {},
  rows,
  notes: [],
});

t.test('quantities', async (t) => {
  const cases = [
    [
      'bit/s',
      { '5Gbit': 5e9, '1.1 gbit/s': 1.1e9, '100mbit': 1e8, '10Mbps': 1e7, '2G': 2e9 },
      ['5', '5GB', '5MB/s', '5MBps', '-1Gbit', ''],
    ],
    ['ms', { '2ms': 2, '300us': 0.3, '300µs': 0.3, '1.5s': 1500 }, ['2', '2m', '1,5ms']],
    ['/s', { '20k': 2e4, '1Mpps': 1e6, '7/s': 7 }, ['1m', '1e3']],
    ['%', { '0': 0, '.5%': 0.5 }, ['%']],
  ] as const;
  for (const [unit, valid, invalid] of cases) {
    for (const [text, value] of Object.entries(valid))
      t.equal(parseQuantity(text, unit), value, text);
    for (const text of invalid) t.equal(parseQuantity(text, unit), undefined, text);
  }
});

t.test('an expectation holds for every row, or fails', async (t) => {
  const rows = [rowOf('a', 'b', 5e9, 10e9), rowOf('b', 'a', 4e9)];
  const failures = (text: string) =>
    parseExpectations(text, BENCHES.mesh).flatMap((one) => evaluateExpectation(one, rows).failures);
  t.strictSame(failures(' TCP1 >= 4Gbit , p99<=2ms,'), []);
  t.strictSame(failures('tcp1>=5Gbit'), ['b → a 4 Gbit/s']);
  t.strictSame(failures('p99<2ms'), ['a → b 2 ms', 'b → a 2 ms']);
  t.strictSame(failures('tcp1>50%'), ['a → b 50 %', 'b → a not measured']);
  t.strictSame(failures('loss<=1%'), ['a → b not measured', 'b → a not measured']);
});

t.test('any text is a list of expectations or a usage error', async (t) => {
  const part = (...words: string[]) =>
    fc.oneof(fc.constantFrom(...words), fc.constantFrom(...words), fc.string());
  const text = fc.tuple(
    part('tcp1', 'loss', 'constructor'),
    part('>=', '<', '=>'),
    part('1', '.5', '9'.repeat(400)),
    part('Gbit', '%', ',', '% of earlier'),
  );
  let accepted = 0;
  for (const parts of await fc.sample(text, { seed: 1, numRuns: 3000 })) {
    try {
      for (const { holds } of parseExpectations(parts.join(''), BENCHES.mesh)) {
        accepted += 1;
        if (holds(-1) === holds(Number.MAX_VALUE) && parts[1] !== '=')
          t.fail(`no finite limit: ${parts}`);
      }
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
    }
  }
  t.ok(accepted > 20);
});

t.test('wrong arguments are refused before the agent is asked', async (t) => {
  const folder = t.testdir({ 'other.json': '{"figures": {}}', 'newer.json': '{"format": 2}' });
  const flags = { seconds: '1', timeLimit: '1m', socket: join(folder, 'none.sock') };
  const cases = [
    [{ seconds: '0' }, '--seconds'],
    [{ seconds: '1,5' }, '--seconds'],
    [{ timeLimit: '4h' }, '--time-limit'],
    [{ bandwidth: '100' }, '--bandwidth'],
    [{ port: '80' }, '--port'],
    [{ parallel: '1.5' }, '--parallel'],
    [{ expect: ['tcp1'] }, 'in quotes'],
    [{ expect: [''] }, 'in quotes'],
    [{ expect: ['tcp2>1Gbit'] }, 'use tcp1, tcp4'],
    [{ expect: ['p99<2'] }, 'such as 2ms'],
    [{ expect: ['tcp1>=80% of earlier'] }, 'with --compare'],
    [{ expect: ['tcp1>=80 of earlier'] }, '90% of earlier'],
    [{ html: folder }, 'cannot write'],
    [{ json: join(folder, 'no/x.json') }, 'cannot write'],
    [{ compare: join(folder, 'other.json') }, 'invalid format'],
    [{ compare: join(folder, 'newer.json') }, 'newer version'],
  ] as const;
  for (const [wrong, message] of cases)
    await t.rejects(runSwarmBench('mesh', { ...flags, ...wrong }), { ...USAGE, message }, message);
  await t.rejects(runSwarmBench('mesh', flags), { code: 'CLI_UNREACHABLE' });
});

t.test('a result is read back, also as PowerShell saves it', async (t) => {
  const path = join(t.testdir(), 'result.json');
  const result = resultOf(rowOf('a', 'b', 1, 2));
  writeFileSync(path, `\ufeff${JSON.stringify(result)}\r\n`);
  t.strictSame(readResult(path, 'mesh'), result);
  t.throws(() => readResult(path, 'ports'), USAGE);
});

t.test('a report compares the same pairs, and keeps names off the terminal', async (t) => {
  const a = 'a\x1b[2J\r\u009b';
  const now = resultOf(rowOf(a, 'b', 4e9, 5e9), { ...rowOf('b', a, 8e9, 10e9), problem: a });
  const report = new Report(now, [], resultOf(rowOf('c', 'b', 1e9), rowOf('b', a, 16e9)));
  t.match(
    report.text(),
    /TCP, one stream +4 Gbit\/s +6 Gbit\/s +8 Gbit\/s +7.5 Gbit\/s +1.25× worse +16 Gbit\/s +2× worse in 1 of 2 rows/,
  );
  t.match(report.text(), 'a\\x1b[2J\\x0d\\x9b → b');
  t.notMatch(report.text().replaceAll('\n', ''), /\p{Cc}/u);
  const maps = report
    .page()
    .blocks.flatMap((block) =>
      block.kind === 'heat-map' ? `${block.unit} ${JSON.stringify(block.values)}` : [],
    );
  t.strictSame(maps.slice(0, 3), [
    'Gbit/s [[null,4],[8,null]]',
    '% of underlay [[null,80],[80,null]]',
    '% of earlier [[null,null],[50,null]]',
  ]);
});

t.test('a ratio is that of the medians beside it, and reads alike in each row', async (t) => {
  const pairs = (...values: [ResultRow['values'], ResultRow['values']][]) =>
    values.map(([own, underlay], i) => ({
      ...rowOf('a', String(i), 0),
      values: own,
      baseline: { values: underlay, latencies: {} },
    }));
  const summaryOf = (rows: ResultRow[]) =>
    new Report(resultOf(...rows), []).text().replace(/ {2,}/g, '|');
  const text = summaryOf(
    pairs([
      { tcp1: 2e9, tcp4: 1e9, p50: 1, p99: 8, mtu: 1450, loss: 1 },
      { tcp1: 1e9, tcp4: 2e9, p50: 2, p99: 4, mtu: 1450, loss: 0 },
    ]),
  );
  for (const end of [
    '|2 Gbit/s|1 Gbit/s|2× better',
    '|1 Gbit/s|2 Gbit/s|2× worse',
    '|1 ms|2 ms|2× better',
    '|8 ms|4 ms|2× worse',
    '|1,450 bytes|same',
    '|1 %|0 %|worse',
  ])
    t.match(text, end);
  // The median of these rows' ratios would be better than the underlay.
  t.match(
    summaryOf(pairs([{ p50: 1 }, { p50: 2 }], [{ p50: 4 }, { p50: 1 }], [{ p50: 5 }, { p50: 6 }])),
    '|5 ms|4 ms|1 ms|2 ms|2× worse',
  );
});

t.test('nodes that are down or metered are left out, unless named', async (t) => {
  const node = (id: string, hostname: string, more = {}) =>
    ({ id, hostname, role: 'worker', state: 'ready', ...more }) as ListedNode;
  const all = [
    node('1', 'a'),
    node('2', 'twin'),
    node('3', 'twin'),
    node('4', 'a', { state: 'down' }),
    node('5', 'lte', { isMetered: true }),
  ];
  const names = (wanted?: string[]) =>
    chooseNodes('mesh', all, wanted).nodes.map(({ name }) => name);
  t.strictSame(names(), ['a', 'twin.2', 'twin.3']);
  t.strictSame(chooseNodes('mesh', all, undefined).notes, ['Left out: a.4 (down), lte (metered)']);
  t.strictSame(names(['lte', 'a', '3', 'a']), ['a', 'lte', 'twin.3']);
  for (const other of ['a', 'twin', '4', 'none']) t.throws(() => names(['a', other]), USAGE, other);
});

t.test('rounds have each pair once, and no node twice', async (t) => {
  const nodes = [0, 1, 2, 3, 4, 5, 6];
  const pairs = nodes.flatMap((from) => nodes.flatMap((to) => (from === to ? [] : { from, to })));
  for (const size of [1, 2, 3]) {
    const rounds = roundsOf(pairs, size);
    t.strictSame([rounds.flat().length, new Set(rounds.flat()).size], [42, 42]);
    t.equal(Math.max(...rounds.map(({ length }) => length)), size);
    t.ok(
      rounds.every(
        (round) => new Set(round.flatMap(({ from, to }) => [from, to])).size === 2 * round.length,
      ),
    );
  }
});

t.test('the warning about the volume comes once, before it is sent', async (t) => {
  const warningsOf = async (...gigabytes: number[]) => {
    const warnings: string[] = [];
    let sent = 0;
    const volume = new Volume(async (bytes) => void warnings.push(`${bytes / 1e9} after ${sent}`));
    volume.plan(1000 * gigabytes.length);
    for (const count of gigabytes) {
      await volume.send(1000, async () => ({ value: 8e9 * count }));
      sent += count;
    }
    return warnings;
  };
  t.strictSame(await warningsOf(2, 2, 2, 2, 2), []);
  t.strictSame(await warningsOf(3, 3, 3, 3), ['12 after 3']);
  t.strictSame(await warningsOf(1, 5, 5, 5), ['12 after 6'], 'later pairs are faster');
});
