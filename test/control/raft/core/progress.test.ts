import t from 'tap';
import { raftConfig } from '../../../../src/control/raft/core/config.ts';
import { Inflights, LOG_LOST_INDEX, Progress } from '../../../../src/control/raft/core/progress.ts';
import { raftId } from '../group.ts';

function progressAt(nextIndex: number, matchIndex = 0): Progress {
  const limits = { inflightMessagesMax: 3, inflightBytesMax: 1_000 };
  const config = raftConfig({ id: raftId(1), seed: 1, ...limits });
  const progress = new Progress(config, nextIndex, 0);
  progress.matchIndex = matchIndex;
  return progress;
}

t.test('probe mode sends one append at a time', async (t) => {
  const progress = progressAt(10);
  t.notOk(progress.paused);
  progress.sent(12, 100);
  t.ok(progress.paused);
  t.equal(progress.nextIndex, 10, 'nextIndex advances only with a reply');
  progress.heartbeatAnswered(12);
  t.notOk(progress.paused, 'a heartbeat reply permits another probe');
  progress.sent(12, 100);
  progress.matched(12);
  t.strictSame([progress.paused, progress.matchIndex, progress.nextIndex], [false, 12, 13]);
});

t.test('a rejected probe moves nextIndex back, but not below the match index', async (t) => {
  const cases: readonly (readonly [
    match: number,
    refused: number,
    candidate: number,
    next: number,
  ])[] = [
    [0, 9, 5, 6],
    [0, 9, 0, 1],
    [0, 9, 20, 9],
    [7, 9, 3, 8],
  ];
  for (const [match, refused, candidate, next] of cases) {
    const progress = progressAt(10, match);
    progress.sent(10, 1);
    progress.rejected(refused, candidate);
    t.equal(progress.nextIndex, next, `${refused} rejected, at most ${candidate} may match`);
    t.notOk(progress.paused);
  }
});

t.test('ignores the rejection of a superseded append', async (t) => {
  const probing = progressAt(10);
  probing.sent(10, 1);
  probing.rejected(5, 2);
  t.strictSame([probing.nextIndex, probing.paused], [10, true]);

  const replicating = progressAt(10, 9);
  replicating.replicate();
  replicating.rejected(9, 2);
  t.equal(replicating.mode, 'replicate');
});

t.test('replicate mode advances nextIndex on sending, until the window is full', async (t) => {
  const progress = progressAt(1);
  progress.matched(4);
  progress.replicate();
  for (const lastIndex of [5, 6]) progress.sent(lastIndex, 10);
  t.strictSame([progress.nextIndex, progress.paused], [7, false]);
  progress.sent(7, 10);
  t.ok(progress.paused, 'messages');
  progress.matched(5);
  t.notOk(progress.paused);
  progress.sent(8, 5_000);
  progress.matched(6);
  t.ok(progress.paused, 'bytes');
  progress.matched(8);
  t.strictSame([progress.paused, progress.nextIndex], [false, 9]);
});

t.test('an empty append does not use the window', async (t) => {
  const progress = progressAt(5, 4);
  progress.replicate();
  for (let i = 0; i < 10; i++) progress.sent(4, 0);
  t.strictSame([progress.paused, progress.nextIndex], [false, 5]);
});

t.test('a rejection ends streaming, and probing resumes after the match index', async (t) => {
  const progress = progressAt(5, 4);
  progress.replicate();
  progress.sent(9, 10);
  progress.rejected(9, 4);
  t.strictSame([progress.mode, progress.nextIndex, progress.paused], ['probe', 5, false]);
  t.equal(progress.inflights.count, 0);
});

t.test('a heartbeat reply triggers an empty append while entries are missing', async (t) => {
  const progress = progressAt(5, 4);
  progress.replicate();
  progress.heartbeatAnswered(4);
  t.notOk(progress.probeDue, 'nothing is missing');
  progress.sent(6, 10);
  progress.heartbeatAnswered(6);
  t.ok(progress.probeDue);
});

t.test('snapshot mode sends no appends; a probe follows after the next reply', async (t) => {
  for (const [ok, next] of [
    [true, 21],
    [false, 5],
  ] as const) {
    const progress = progressAt(5, 4);
    progress.snapshot(20);
    progress.heartbeatAnswered(30);
    t.ok(progress.paused);
    progress.snapshotSent(ok);
    t.strictSame([progress.mode, progress.nextIndex, progress.paused], ['probe', next, true]);
    progress.heartbeatAnswered(30);
    t.notOk(progress.paused);
  }
});

t.test('ignores the end of a snapshot in other modes', async (t) => {
  const progress = progressAt(5, 4);
  progress.replicate();
  progress.snapshotSent(true);
  t.equal(progress.mode, 'replicate');
});

t.test('a reply frees all appends that it covers', async (t) => {
  const inflights = new Inflights(4, 1_000);
  for (let round = 0; round < 50; round++) {
    for (let i = 1; i <= 4; i++) inflights.add(round * 4 + i, 10);
    t.ok(inflights.full);
    inflights.freeTo(round * 4 + 2);
    t.strictSame([inflights.count, inflights.bytes], [2, 20]);
    inflights.freeTo(round * 4 + 1);
    t.equal(inflights.count, 2, 'an old reply frees nothing');
    inflights.freeTo(round * 4 + 4);
    t.strictSame([inflights.count, inflights.bytes, inflights.full], [0, 0, false]);
  }
});

t.test(
  'a rejected stream halves the window, which grows with each acknowledged append',
  async (t) => {
    const config = raftConfig({ id: raftId(1), seed: 1, inflightMessagesMax: 8 });
    const progress = new Progress(config, 1, 0);
    const fill = () => {
      let count = 0;
      while (!progress.paused) {
        progress.sent(progress.nextIndex, 10);
        count += 1;
      }
      return count;
    };
    progress.replicate();
    t.equal(fill(), 8);
    progress.rejected(5, 0);
    progress.sent(1, 10);
    progress.matched(1);
    progress.replicate();
    t.equal(fill(), 5, 'half of eight, plus one for the acknowledged append');
    for (let round = 0; round < 6; round += 1) {
      progress.rejected(progress.nextIndex, 0);
      progress.replicate();
    }
    t.equal(fill(), 1, 'at least one');
    for (let index = 2; index < 20; index += 1) {
      progress.matched(index);
      fill();
    }
    t.equal(progress.inflights.count, 8, 'at most the configured window');
  },
);

t.test('a new follower is probed with a real entry, and with nothing else', async (t) => {
  t.throws(() => progressAt(0), { name: 'AssertionFailed' });
  t.equal(progressAt(1).probeDue, false);
});

t.test('thesis 10.2.2: the window is full at exactly its limit in bytes', async (t) => {
  const inflights = new Inflights(4, 1_000);
  inflights.add(1, 999);
  t.notOk(inflights.full);
  inflights.add(2, 1);
  t.ok(inflights.full);
});

t.test('thesis 10.2.2: a repeated acknowledgement does not grow the window', async (t) => {
  const progress = progressAt(5, 4);
  progress.replicate();
  progress.rejected(5, 4);
  progress.matched(4);
  progress.replicate();
  progress.sent(5, 10);
  t.ok(progress.paused, 'half of three appends is one');
});

t.test('thesis 3.8: the match index is reset only for a follower that lost entries', async (t) => {
  for (const [lastIndex, expected] of [
    [3, ['probe', 0, 4]],
    [4, ['replicate', 4, 5]],
  ] as const) {
    const progress = progressAt(5, 4);
    progress.replicate();
    progress.rejected(LOG_LOST_INDEX, lastIndex);
    t.strictSame([progress.mode, progress.matchIndex, progress.nextIndex], expected);
  }
});

t.test('thesis 5.1: a rejection that arrives during a snapshot is ignored', async (t) => {
  const progress = progressAt(10);
  progress.snapshot(20);
  progress.rejected(9, 2);
  t.strictSame([progress.mode, progress.nextIndex], ['snapshot', 10]);
});

t.test('thesis 5.1: only the probe that follows a snapshot starts after it', async (t) => {
  const progress = progressAt(5, 4);
  progress.snapshot(20);
  progress.snapshotSent(true);
  progress.replicate();
  progress.probe();
  t.equal(progress.nextIndex, 5);
});
