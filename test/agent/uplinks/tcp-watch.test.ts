import { mock } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { TcpWatch } from '../../../src/agent/uplinks/tcp-watch.ts';
import { encodeUplinks } from '../../../src/model/uplinks.ts';

const STEP_MS = 100;

/** A check through a dead uplink times out, and one through a captive portal fails immediately. */
function watchOf(t: Test, isUrgent = true) {
  mock.timers.enable({ apis: ['setTimeout'] });
  const links: Record<string, 'up' | 'dead' | 'captive'> = { a: 'up', b: 'up' };
  const checks: string[] = [];
  const results: string[] = [];
  let nowMs = 0;
  const watch = new TcpWatch({
    names: ['a', 'b'],
    active: 'a',
    isMetered: () => false,
    isUrgent: () => isUrgent,
    obstacleOf: () => undefined,
    nowMs: () => nowMs,
    check: (uplink) => {
      checks.push(uplink);
      const state = links[uplink];
      return new Promise((resolve) =>
        setTimeout(resolve, state === 'dead' ? 4500 : STEP_MS, state === 'up'),
      );
    },
    onResult: (uplinks) => results.push(encodeUplinks(uplinks ?? [])),
  });
  t.teardown(() => {
    watch.close();
    mock.timers.reset();
  });
  /** @returns The last result. */
  const run = async (seconds: number) => {
    for (const endMs = nowMs + seconds * 1000; nowMs < endMs; await nextTurn()) {
      nowMs += STEP_MS;
      mock.timers.tick(STEP_MS);
    }
    return results.at(-1);
  };
  return { watch, links, checks, results, run };
}

for (const failure of ['dead', 'captive'] as const)
  t.test(`a ${failure} uplink is left, and taken again once it is stable`, async (t) => {
    const { links, run } = watchOf(t);
    t.equal(await run(6), 'a:working:active,b:working');
    links['a'] = failure;
    t.equal(await run(13), 'a:no_reply,b:working:active');
    links['a'] = 'up';
    t.equal(await run(15), 'a:working,b:working:active');
    t.equal(await run(20), 'a:working:active,b:working');
  });

t.test('a manager that is down, or has just returned, moves nothing', async (t) => {
  const { links, results, run } = watchOf(t);
  await run(6);
  for (let seconds = 1; seconds < 40; seconds += 1.3) {
    Object.assign(links, { a: 'dead', b: 'dead' });
    await run(seconds);
    Object.assign(links, { a: 'up', b: 'up' });
    t.equal(await run(90), 'a:working:active,b:working');
  }
  t.ok(results.includes(''), 'a long outage has no result');
  t.notMatch(results.join(' '), 'b:working:active');
  t.notMatch(results.join(' '), 'no_reply');
});

t.test('a standby is not tried at every run', async (t) => {
  const { checks, run } = watchOf(t);
  await run(600);
  t.equal(checks.filter((name) => name === 'b').length, 1);
});

t.test('checks become rare while no uplink works', async (t) => {
  const { links, checks, run } = watchOf(t);
  Object.assign(links, { a: 'dead', b: 'captive' });
  await run(1200);
  checks.length = 0;
  await run(1200);
  t.ok(checks.length <= 10, `${checks.length} checks`);
  links['b'] = 'up';
  t.equal(await run(320), 'a:no_reply,b:working:active');
});

t.test('routine checks rest until they are asked for', async (t) => {
  const { watch, links, checks, run } = watchOf(t, false);
  await run(600);
  t.strictSame(checks, ['a', 'b']);
  links['b'] = 'dead';
  const asked = watch.runNow();
  t.equal(await run(5), 'a:working:active,b:no_reply');
  await asked;
});

t.test('a new order applies without a hold-down', async (t) => {
  const { watch, run } = watchOf(t);
  await run(6);
  watch.reorder(['b', 'a']);
  t.equal(await run(1), 'b:working:active,a:working');
});
