import { cpSync } from 'node:fs';
import t from 'tap';
import { CloneGuard } from '../../../src/agent/swarm/clone-guard.js';
import { World } from '../../control/manager/managers.js';

t.test(
  'a copy of a data folder is refused while the original has a session with any manager',
  (t) =>
    World.run({ managers: 2 }, async (world) => {
      const { identity, session } = await world.worker();
      const [original, copy] = [t.testdir(), world.folder('copy')];
      new CloneGuard(original).trust();
      cpSync(original, copy, { recursive: true });
      const check = (folder: string) => new CloneGuard(folder).check(world.remotes(), identity);
      const refusal = {
        code: 'PREFLIGHT_CLONED',
        message: /is already running at 127.0.0.1.*rm -r/,
      };

      await t.rejects(check(copy), refusal);
      t.ok(session.connected, 'the original is not disturbed');
      await t.resolves(check(original), 'an agent that replaces another on the same host');
      new CloneGuard(original).suspect();
      await t.rejects(check(original), refusal, 'unless that one lost its session to a copy');
      await session.close();
      await t.resolves(check(copy), 'a disk that was moved to another host');
    }),
);
