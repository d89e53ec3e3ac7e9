import { join } from 'node:path';
import t from 'tap';
import { promoteCosts, readCosts, recordCost } from '../../scripts/test-costs.mjs';
import { DaemonMeter } from '../../scripts/test-cpu.mjs';
import { printSummary } from '../../scripts/test-summary.mjs';

t.test(
  'promotion takes the latest measurements, keeps other rows and drops deleted files',
  async (t) => {
    const [docs, raft] = ['test/docs.test.ts', 'test/sim/raft.test.ts#sample'];
    const directory = t.testdir({
      table: [raft, docs, 'test/gone.test.ts'].map((name) => `${name}\t9\t8\testimate\n`).join(''),
      damaged: `# header\n${docs}\tNaN\t1\tmeasured\n`,
    });
    const [table, measured] = [join(directory, 'table'), join(directory, 'measured')];
    t.throws(() => promoteCosts(measured, table), /run the tests first/);
    t.throws(() => promoteCosts(join(directory, 'damaged'), table), /damaged:2: expected/);
    recordCost(docs, { wallSeconds: 5, cpuSeconds: 4 }, measured);
    recordCost(docs, { wallSeconds: 2.54, cpuSeconds: 1 }, measured);
    promoteCosts(measured, table);
    t.strictSame(
      [...readCosts(table)],
      [
        [docs, { wallSeconds: 2.5, cpuSeconds: 1, source: 'measured' }],
        [raft, { wallSeconds: 9, cpuSeconds: 8, source: 'estimate' }],
      ],
    );
  },
);

t.test('the CPU time of daemons is counted once', async (t) => {
  const meter = new DaemonMeter(10);
  const sample = (...rows: [pid: number, parent: number, seconds: number][]) => {
    meter.sample(rows.map(([pid, parent, seconds]) => ({ pid, parent, seconds })));
    return meter.seconds;
  };
  t.equal(sample([11, 10, 1], [12, 11, 1], [99, 1, 50]), 0, 'children and strangers do not count');
  t.equal(sample([12, 1, 2], [13, 12, 3], [14, 12, 4]), 9, 'a daemon and its children do');
  t.equal(sample([12, 1, 5], [14, 12, 4]), 9, 'a reaped child is included in its parent');
  t.equal(sample(), 9, 'the time outlives the daemon');
  t.equal(sample([12, 1, 70]), 9, 'a reused pid does not count');
});

t.test('the summary names the ten slowest files, and ends with the counts', async (t) => {
  const results = Array.from({ length: 12 }, (_, i) => ({
    name: `f${i}`,
    passed: 1,
    failed: 0,
    skipped: [],
    wallSeconds: i,
    cpuSeconds: 1,
  }));
  const writes = t.capture(process.stdout, 'write');
  const earlier = [{ ...results[0]!, name: 'earlier', wallSeconds: 99 }];
  printSummary({ results, earlier, deferred: [], notes: [] });
  writes.restore();
  const lines = String(writes()[0]?.args[0]).trimEnd().split('\n');
  t.strictSame(
    lines.filter((line) => line.startsWith('slowest')),
    [11, 10, 9, 8, 7, 6, 5, 4, 3, 2].map((i) => `slowest: f${i}: ${i} s, CPU 1 s`),
  );
  t.equal(lines.at(-1), '13 passed, 0 failed');
});
