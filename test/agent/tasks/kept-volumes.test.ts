import { setImmediate as settle } from 'node:timers/promises';
import t from 'tap';
import { KeptVolumes } from '../../../src/agent/tasks/kept-volumes.ts';

t.test(
  'the keepers follow the assignments, and are repaired only while that is needed',
  async (t) => {
    const calls: string[] = [];
    let isFailing = false;
    let warnings = 0;
    const keepVolumes = async (names: readonly string[]) => {
      calls.push(names.join());
      if (isFailing) throw new Error('refused');
    };
    const kept = new KeptVolumes([{}, { keepVolumes }], { warn: () => void warnings++ });
    t.teardown(() => kept.close());
    const after = async (...steps: (() => unknown)[]) => {
      for (const step of steps) step();
      await settle();
      return calls.splice(0);
    };
    const set = (names?: string[]) => () => kept.set(names);
    const repair = () => kept.repair();

    t.strictSame(await after(set(), repair), [], 'assignments without a list change nothing');
    t.strictSame(await after(set(['a']), set(['b']), set(['c'])), ['a', 'c']);
    t.strictSame(await after(set(['c']), set()), []);
    t.strictSame(await after(repair), ['c']);
    isFailing = true;
    t.strictSame(await after(set([]), repair), ['', '']);
    t.equal(warnings, 1);
    isFailing = false;
    t.strictSame(await after(repair), ['']);
    t.strictSame(await after(repair), [], 'nothing is left to repair');
    t.strictSame(await after(set(['a']), () => kept.release(), repair), ['a', '']);
  },
);
