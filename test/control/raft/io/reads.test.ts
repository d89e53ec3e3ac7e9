import { mock } from 'node:test';
import t, { type Test } from 'tap';
import { closedError, RaftError } from '../../../../src/control/raft/core/errors.ts';
import { Reads } from '../../../../src/control/raft/io/reads.ts';

function reads(t: Test, timeoutMs = 200) {
  const asked: number[] = [];
  const subject = new Reads({
    request: (request) => asked.push(request),
    firstRequest: 7,
    roundMs: 40,
    retryMs: 10,
    timeoutMs,
  });
  t.teardown(() => subject.close(closedError()));
  const outcomes: string[] = [];
  const add = (name: string) => {
    void subject.add().then(
      () => outcomes.push(name),
      (error: unknown) => outcomes.push(`${name} ${error instanceof RaftError && error.code}`),
    );
    subject.poll();
  };
  return { subject, asked, outcomes, add };
}

/** On a busy machine, a round would otherwise time out between two steps of a test. */
function stopTimers(t: Test) {
  mock.timers.enable({ apis: ['setTimeout'] });
  t.teardown(() => mock.timers.reset());
}

const turn = () => new Promise((resolve) => setImmediate(resolve));

t.test('pending reads share a round; later ones wait for the next', async (t) => {
  stopTimers(t);
  const { subject, asked, outcomes, add } = reads(t);
  add('a');
  add('b');
  add('c');
  t.strictSame(asked, [7], 'b and c arrived after the first round started');
  subject.onAnswer(7, 5, 5);
  subject.poll();
  t.strictSame(asked, [7, 8]);
  await turn();
  t.strictSame(outcomes, ['a']);
  subject.onAnswer(8, 5, 5);
  await turn();
  t.strictSame(outcomes, ['a', 'b', 'c']);
  t.equal(subject.count, 0);
});

t.test('a read waits until its index is applied', async (t) => {
  const { subject, outcomes, add } = reads(t);
  add('a');
  subject.onAnswer(7, 9, 5);
  subject.onApplied(8);
  await turn();
  t.strictSame(outcomes, []);
  subject.onApplied(9);
  await turn();
  t.strictSame(outcomes, ['a']);
});

t.test('a round without a reply is repeated with a new number', async (t) => {
  stopTimers(t);
  const { subject, asked, outcomes, add } = reads(t);
  add('a');
  for (const ms of [40, 10]) mock.timers.tick(ms);
  t.strictSame(asked, [7, 8]);
  subject.onAnswer(7, 1, 5);
  await turn();
  t.strictSame(outcomes, [], 'a reply to the old number is ignored');
  subject.onAnswer(8, 1, 5);
  await turn();
  t.strictSame(outcomes, ['a']);
});

t.test('a read without a leader fails after its timeout', async (t) => {
  stopTimers(t);
  const { subject, asked, outcomes, add } = reads(t);
  let nowMs = 0;
  t.capture(performance, 'now', () => nowMs);
  add('a');
  for (; nowMs <= 200; nowMs += 10) {
    await turn();
    t.strictSame(outcomes, []);
    subject.onAnswer(asked.at(-1) as number, undefined, 5);
    mock.timers.tick(10);
  }
  await turn();
  t.strictSame(outcomes, ['a RAFT_NO_LEADER']);
  t.ok(asked.length > 3);
  t.equal(subject.count, 0);
});

t.test('a round is repeated when the leader changes', async (t) => {
  const { subject, asked, add } = reads(t, 10_000);
  add('a');
  subject.onAnswer(7, undefined, 5);
  subject.poll();
  t.strictSame(asked, [7], 'in the next turn');
  subject.onLeader();
  subject.poll();
  t.strictSame(asked, [7, 8]);
});

t.test('closing rejects all reads', async (t) => {
  const { subject, outcomes, add } = reads(t);
  add('a');
  subject.onAnswer(7, 9, 5);
  add('b');
  add('c');
  subject.close(closedError());
  await turn();
  t.strictSame(outcomes.sort(), ['a RAFT_CLOSED', 'b RAFT_CLOSED', 'c RAFT_CLOSED']);
});
