import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { type LogBlock, LogMerge, type NodeLogItem } from '../../../src/agent/peers/log-merge.ts';
import { itemsOf } from '../../support/blocks.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

const HOUR_MS = 3_600_000;

const line = (taskId: string, atMs: number) => ({
  taskId,
  record: { stream: 'stdout' as const, atNs: BigInt(atMs) * 1_000_000n, data: new Uint8Array() },
});

function open(t: Test, follow: boolean, waitMs: number) {
  const stop = new AbortController();
  t.teardown(() => stop.abort());
  async function* thenIdle(...block: NodeLogItem[]): AsyncIterable<LogBlock> {
    yield block;
    if (!stop.signal.aborted) await once(stop.signal, 'abort');
  }
  return { merge: new LogMerge({ follow, waitMs, signal: stop.signal }), stop, thenIdle };
}

/** Sends each log in blocks of its own size, some of them a turn later. */
async function merged(logs: readonly LogBlock[], follow: boolean): Promise<NodeLogItem[]> {
  const merge = new LogMerge({ follow, waitMs: HOUR_MS, signal: new AbortController().signal });
  async function* blocks(log: LogBlock, size: number): AsyncIterable<LogBlock> {
    for (let at = 0; at <= log.length; at += size) {
      if ((at + size) % 3 === 0) await setImmediate();
      yield log.slice(at, at + size);
    }
  }
  for (const [index, log] of logs.entries()) void merge.add(blocks(log, index + 1));
  merge.end();
  const items: NodeLogItem[] = [];
  for await (const block of merge.read()) items.push(...block);
  return items;
}

const logs = fc
  .array(fc.array(fc.nat(50), { maxLength: 20 }), { maxLength: 5 })
  .map((all) => all.map((times, task) => times.map((atMs) => line(`${task}`, atMs))));
const RUNS = { numRuns: fuzzRuns(50), seed: 1 };

t.test('sorts by time, however the blocks arrive', async (t) => {
  const sorted = (log: readonly ReturnType<typeof line>[]) =>
    [...log].sort((a, b) => Number(a.record.atNs - b.record.atNs));
  await fc.assert(
    fc.property(logs, fc.boolean(), async (all, follow) =>
      t.strictSame(await merged(all.map(sorted), follow), sorted(all.flat())),
    ),
    RUNS,
  );
});

t.test('keeps the order of a log whose clock was set back', async (t) => {
  await fc.assert(
    fc.property(logs, async (all) => {
      const items = await merged(all, false);
      return t.strictSame(
        all.map((_, task) => items.filter(({ taskId }) => taskId === `${task}`)),
        all,
      );
    }),
    RUNS,
  );
});

t.test('an idle source delays the others for a limited time', async (t) => {
  const { merge, thenIdle } = open(t, true, 1);
  void merge.add(thenIdle());
  void merge.add(thenIdle(line('b', 1)));
  t.match((await merge.read().next()).value, [{ taskId: 'b' }]);
});

t.test('new lines and new sources delay nothing', async (t) => {
  const { merge, thenIdle } = open(t, true, HOUR_MS);
  const items = itemsOf(merge.read());
  void merge.add(thenIdle(line('a', Date.now() + 1_000)));
  t.match((await items.next()).value, { taskId: 'a' });
  void merge.add(thenIdle());
  void merge.add(thenIdle(line('b', 1)));
  t.match((await items.next()).value, { taskId: 'b' });
});

t.test('reads two blocks ahead of a reader that pauses, and stops after an abort', async (t) => {
  const { merge, stop } = open(t, false, HOUR_MS);
  let count = 0;
  async function* many(): AsyncIterable<LogBlock> {
    while (count < 100) yield [line('a', count++)];
  }
  const reading = merge.add(many());
  await merge.read().next();
  await setImmediate();
  t.equal(count, 3);
  stop.abort();
  await reading;
  t.ok(count <= 4);
});
