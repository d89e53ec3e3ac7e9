import t from 'tap';
import { Prng } from '../../../../src/base/prng.ts';
import {
  ForwardedReads,
  READS_WAITING_MAX,
  ReadRounds,
} from '../../../../src/control/raft/core/read-index.ts';

const own = (request: number) => ({ from: 0, request }) as const;

t.test('a round confirms the requests that were pending when it started', async (t) => {
  const rounds = new ReadRounds();
  t.notOk(rounds.start(5), 'no pending requests');
  rounds.add(own(1));
  t.ok(rounds.start(5));
  rounds.add(own(2));
  t.strictSame(rounds.confirm(1), [{ ...own(1), index: 5 }]);
  t.strictSame(rounds.confirm(1), [], 'once');
  rounds.start(8);
  t.strictSame(rounds.confirm(2), [{ ...own(2), index: 8 }]);
  t.notOk(rounds.hasUnconfirmed);
});

t.test('a confirmed round confirms all earlier ones', async (t) => {
  const rounds = new ReadRounds();
  for (const request of [1, 2, 3]) {
    rounds.add(own(request));
    rounds.start(request * 10);
  }
  t.strictSame(
    rounds.confirm(2).map(({ index }) => index),
    [10, 20],
  );
  t.ok(rounds.hasUnconfirmed);
});

t.test('abandon returns all requests, with and without a round', async (t) => {
  const rounds = new ReadRounds();
  rounds.add(own(1));
  rounds.start(1);
  rounds.add(own(2));
  t.strictSame(rounds.abandon(), [own(1), own(2)]);
  t.notOk(rounds.hasUnconfirmed);
  t.notOk(rounds.start(2), 'no request is pending');
  t.strictSame(rounds.confirm(9), []);
});

t.test('limits the pending reads of a leader', async (t) => {
  const rounds = new ReadRounds();
  for (let request = 1; request <= READS_WAITING_MAX; request++)
    if (!rounds.add(own(request))) t.fail(`${request}`);
  t.notOk(rounds.add(own(0)));
  rounds.start(1);
  t.notOk(rounds.add(own(0)), 'still full: the round is not confirmed');
  rounds.confirm(1);
  t.ok(rounds.add(own(0)), 'space again after confirmation');
});

t.test('a follower forwards all pending reads in one batch with a unique number', async (t) => {
  const reads = new ForwardedReads(500, new Prng(1));
  t.equal(reads.takeBatch(0), undefined);
  reads.add(1);
  reads.add(2);
  const first = reads.takeBatch(0) as number;
  reads.add(3);
  const second = reads.takeBatch(10) as number;
  t.not(first, second);
  t.ok(Number.isSafeInteger(second));
  t.strictSame(reads.complete(second), [3], 'in any order');
  t.strictSame(reads.complete(first), [1, 2]);
  t.strictSame(reads.complete(first), [], 'once');
});

t.test('batches without a reply expire, oldest first', async (t) => {
  const reads = new ForwardedReads(500, new Prng(1));
  t.equal(reads.deadlineMs, undefined);
  reads.add(1);
  reads.takeBatch(0);
  reads.add(2);
  reads.takeBatch(100);
  t.equal(reads.deadlineMs, 500);
  t.strictSame(reads.expire(499), []);
  t.strictSame(reads.expire(500), [1]);
  t.equal(reads.deadlineMs, 600);
  t.strictSame(reads.abandon(), [2]);
  t.equal(reads.deadlineMs, undefined);
});

t.test('limits the pending reads of a follower', async (t) => {
  const reads = new ForwardedReads(500, new Prng(1));
  for (let request = 1; request <= READS_WAITING_MAX; request++) reads.add(request);
  t.notOk(reads.add(0));
  const batch = reads.takeBatch(0) as number;
  t.notOk(reads.add(0));
  reads.complete(batch);
  t.ok(reads.add(0));
});
