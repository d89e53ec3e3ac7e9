import { spawn } from 'node:child_process';
import { once } from 'node:events';
import t from 'tap';
import { planListenWait } from '../../../../src/features/backup/restore/core/listen-wait.ts';
import {
  awaitIdle,
  awaitPort,
  isTaskBusy,
} from '../../../../src/features/backup/restore/node/idle.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';
import { useVirtualClock } from '../../../support/virtual-clock.ts';
import { runningTask } from '../support/swarm.ts';

t.test('a dump waits until its server has settled, but not for ever', async (t) => {
  useVirtualClock(t);
  const countPolls = async (isBusy: (poll: number) => boolean) => {
    let polls = 0;
    await awaitIdle(() => isBusy(++polls), new AbortController().signal);
    return polls;
  };
  t.equal(await countPolls(() => false), 5);
  t.equal(await countPolls((poll) => poll === 4 || poll === 8), 13);
  t.equal(await countPolls(() => true), 120);
});

t.test('a task is busy while any of its processes is', { skip: skipUnless('lab') }, async (t) => {
  // The loop limits itself: `timeout` abandons its child if a signal arrives just after the fork.
  const script = 'echo; read _; (ulimit -t 60; while :; do :; done) & read _; kill -9 $!; wait';
  const task = spawn('unshare', ['--mount', 'sh', '-c', script], { stdio: 'pipe' });
  t.teardown(() => void task.stdin.end());
  await once(task.stdout, 'data');
  const untilBusy = (isBusy: boolean) =>
    until(`busy is ${isBusy}`, 60_000, () => isTaskBusy(task.pid!) === isBusy);
  await t.resolves(untilBusy(false), 'other processes, such as this one, do not count');
  task.stdin.write('\n');
  await t.resolves(untilBusy(true));
  task.stdin.end();
  await once(task, 'exit');
  t.equal(isTaskBusy(task.pid!), false);
});

t.test('a server gets as long as it works to open its port', async (t) => {
  useVirtualClock(t);
  const countPolls = async (isBusy: boolean) => {
    let polls = 0;
    await awaitPort(
      () => ++polls === 100,
      () => isBusy,
      5_000,
      new AbortController().signal,
    );
    return polls;
  };
  t.equal(await countPolls(true), 100);
  t.equal(await countPolls(false), 10);
});

t.test('the backup tells whether a port is awaited, whatever the statuses omit', async (t) => {
  const [own, far] = [runningTask('a'), runningTask('b', 2)];
  const plan = (tasks: (typeof own)[], wasServer?: boolean, labels = {}) =>
    planListenWait({ labels }, tasks, 'a', wasServer);
  for (const tasks of [[], [own]]) {
    t.has(plan(tasks, true), { isServer: true, idleMsMax: 600_000 });
    t.has(plan(tasks, false), { isServer: false, listenMsMax: 3_000 });
  }
  t.equal(plan([]).listenMsMax, 120_000);
  t.strictSame(plan([own, far]).peerIds, [own.id], 'the node looks for itself');
  t.equal(plan([], true, { 'shoal.ready-timeout': '30m' }).idleMsMax, 1_800_000);
});
