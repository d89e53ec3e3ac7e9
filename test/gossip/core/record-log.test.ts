import t from 'tap';
import { RecordLog } from '../../../src/gossip/core/record-log.ts';
import type { Delta } from '../../../src/gossip/wire/record-delta.ts';

const EPOCH = 10;
const valueFor = (write: string) => (write.startsWith('+') ? Uint8Array.of(1) : undefined);

/** Applies writes such as `+a -a`, the first at time 1, the next at time 2, and so on. */
function logOf(writes: string): RecordLog {
  const log = new RecordLog(EPOCH);
  for (const write of writes.split(' ')) log.write(write.slice(1), valueFor(write), log.seq + 1);
  return log;
}

function deltaOf(from: number, writes: string): Delta {
  const events = writes.split(' ').map((write, i) => {
    return { key: write.slice(1), seq: from + i + 1, value: valueFor(write) };
  });
  return { topic: 'net', owner: 'a', epoch: EPOCH, from, to: from + events.length, events };
}

function writesSince(log: RecordLog, seq: number, epoch = EPOCH): string | undefined {
  const delta = log.deltaSince(epoch, seq);
  const writes = delta?.events.map(({ key, value }) => `${value ? '+' : '-'}${key}`);
  return delta && `from ${delta.from}: ${writes?.join(' ')}`;
}

t.test('the number of live records after a merge is known in advance', async (t) => {
  for (const [from, writes, live, tombstones] of [
    [2, '+c', 3, 0],
    [2, '+a', 2, 0],
    [2, '-a', 1, 1],
    [2, '-c', 2, 1],
    [1, '-b +c', 3, 0],
    [0, '+x -y -z', 1, 0],
  ] as const) {
    const log = logOf('+a +b');
    const delta = deltaOf(from, writes);
    t.equal(log.liveCountAfter(delta), live, `${writes} after write ${from}`);
    log.merge(delta, 0);
    t.strictSame([log.liveCount, log.tombstoneCount], [live, tombstones]);
  }
  t.throws(() => logOf('+a').merge(deltaOf(2, '+c'), 0), { name: 'AssertionFailed' }, 'a gap');
});

t.test('a peer gets the writes that it lacks, or the full state if they are gone', async (t) => {
  const log = logOf('+a +b -a +c -b +d');
  log.forget(3, 99);
  for (const [seq, epoch, want] of [
    [6, EPOCH, undefined],
    [0, EPOCH + 1, undefined],
    [4, EPOCH, 'from 4: -b +d'],
    [3, EPOCH, 'from 3: +c -b +d'],
    [2, EPOCH, 'from 0: +c +d'],
    [4, EPOCH - 1, 'from 0: +c +d'],
  ] as const)
    t.equal(writesSince(log, seq, epoch), want, `write ${seq} of epoch ${epoch}`);
});

t.test('tombstones are removed by age, and down to half the limit once above it', async (t) => {
  for (const [beforeMs, countMax, want] of [
    [0, 5, 5],
    [0, 4, 2],
    [2, 5, 4],
    [3, 5, 3],
  ] as const) {
    const log = logOf('+x -a -b -c -d -e');
    log.forget(beforeMs, countMax);
    t.strictSame([log.liveCount, log.tombstoneCount], [1, want], `${beforeMs} ms, ${countMax}`);
  }
});
