import t from 'tap';
import { dieAt, MEMBER, openMember, PREVIOUS } from '../support/switch-node.ts';

t.setTimeout(600_000);
t.test(
  'after a crash at any point of a switch or its undo, a member gets its data back',
  async (t) => {
    for (const phase of ['install', 'abort'])
      for (let count = 0, hasDied = true; hasDied; count++) {
        const node = await openMember(t);
        const install = () => node.step('install', MEMBER);
        if (phase === 'abort') await install();
        hasDied = await dieAt(count, phase === 'abort' ? node.abortAfterCrash : install);
        await node.abortAfterCrash();
        const { missing, ...rest } = node.observe();
        // A volume that the engine has just created is empty, and has no mark.
        t.strictSame({ ...rest, missing: missing || undefined }, PREVIOUS, `${phase} ${count}`);
        if (!hasDied) t.ok(count > 5, `${count} points were tried`);
      }
  },
);
