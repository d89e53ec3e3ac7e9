import t from 'tap';
import { addHousekeeping } from '../../src/base/io/housekeeping.ts';

t.test('checks share one timer, which ends with the last of them', async (t) => {
  const started = t.capture(globalThis, 'setInterval', () => ({ unref: () => 'timer' }));
  const cleared = t.capture(globalThis, 'clearInterval');
  for (let round = 0; round < 2; round++) {
    let calls = '';
    const [stopA, stopB] = ['a', 'b'].map((name) =>
      addHousekeeping(() => {
        calls += name;
      }),
    );
    const [first, ...others] = started.args();
    first?.[0]();
    stopA?.();
    first?.[0]();
    t.strictSame([calls, others, cleared.args()], ['abb', [], []]);
    stopB?.();
    t.strictSame(cleared.args(), [['timer']]);
  }
});
