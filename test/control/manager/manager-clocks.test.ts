import t from 'tap';
import { ManagerClocks } from '../../../src/control/manager/manager-clocks.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { silent } from '../support.ts';

const YEAR_MS = 365 * 86_400_000;

/** The first manager leads. Returns a function that sets the clocks of the running managers, and lists their problems. */
function createGroup(size: number) {
  let monotonicMs = 0;
  let offsetsMs: readonly number[] = [];
  const managers = Array.from({ length: size }, (_, at): ManagerClocks => {
    const nodeId = String(at) as NodeId;
    return new ManagerClocks(
      {
        nodeId,
        log: silent,
        nowMs: () => monotonicMs + (offsetsMs[at] ?? 0),
        callManager: (to, _method, params) =>
          managers[Number(to)]!.methods['manager.clocks'](params, nodeId),
      },
      () => monotonicMs,
    );
  });
  return async (...nextMs: number[]) => {
    offsetsMs = nextMs;
    const running = managers.slice(0, nextMs.length);
    for (let second = 0; second < 120; second++, monotonicMs += 1_000)
      for (const one of running) await one.check('0' as NodeId);
    return running.map(
      ({ problem }) => problem?.text.match(/manager is (.*) the other/)?.[1] ?? '',
    );
  };
}

t.test('the manager whose clock differs from the others reports it', async (t) => {
  const play = createGroup(3);
  t.strictSame(await play(0, 20_000, -20_000), ['', '', '']);
  t.strictSame(await play(YEAR_MS, 0, 0), ['365 days ahead of', '', '']);
  t.strictSame(await play(0, 0, -YEAR_MS), ['', '', '365 days behind']);
  t.strictSame(await play(YEAR_MS, YEAR_MS, YEAR_MS), ['', '', '']);
  t.strictSame(await play(0, 120_000), ['2 min behind', '2 min ahead of'], 'two cannot tell');
  t.strictSame(await play(0), [''], 'the readings of stopped managers end');
});
