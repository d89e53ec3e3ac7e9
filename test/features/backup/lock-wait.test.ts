import t from 'tap';
import { LockWait } from '../../../src/features/backup/restic/lock-wait.ts';
import { ResticError } from '../../../src/features/backup/restic/process.ts';

function setUp(totalMs: number) {
  const calls: string[] = [];
  const stop = new AbortController();
  const wait = new LockWait(totalMs, async () => void calls.push('unlock'), stop.signal);
  const fail = (kind: ResticError['kind']) => async () => {
    calls.push(kind);
    throw new ResticError(kind, kind);
  };
  return { wait, fail, stop, takeCalls: () => calls.splice(0) };
}

t.test('all commands share the time to wait, and each can have its own limit', async (t) => {
  const { wait, fail, takeCalls } = setUp(30);
  await t.rejects(wait.run(fail('locked'), 10), /^locked$/);
  t.strictSame(takeCalls(), ['locked', 'unlock', 'locked']);
  await t.rejects(wait.run(fail('locked')), /^locked$/);
  t.strictSame(takeCalls(), ['locked', 'unlock', 'locked']);
  await t.rejects(wait.run(fail('locked')), /^locked$/);
  t.strictSame(takeCalls(), ['locked']);
});

t.test('another failure is not repeated, and a cancelled command stops waiting', async (t) => {
  const { wait, fail, stop, takeCalls } = setUp(600_000);
  await t.rejects(wait.run(fail('other')), /^other$/);
  const waiting = wait.run(fail('locked'));
  stop.abort();
  await t.rejects(waiting, { name: 'AbortError' });
  t.strictSame(takeCalls(), ['other', 'locked']);
});
