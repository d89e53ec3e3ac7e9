import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { CloneGuard } from '../../../src/agent/swarm/clone-guard.ts';
import {
  describeHost,
  findOrigin,
  type HostRecord,
} from '../../../src/agent/swarm/identity-origin.ts';
import { World } from '../../control/manager/managers.ts';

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

const HOME: HostRecord = { serials: ['s1'], macs: ['m1', 'm2'], inode: '7' };
const OTHER: HostRecord = { serials: ['s2'], macs: ['m3'], inode: '7' };

t.test('a host is called original or copy only if all evidence agrees', async (t) => {
  for (const [label, saved, host, expected] of [
    ['the same hardware', HOME, HOME, 'original'],
    ['a card is missing', HOME, { ...HOME, macs: ['m2'] }, 'original'],
    ['other hardware', HOME, OTHER, 'copy'],
    ['without a serial number', HOME, { ...OTHER, serials: [] }, 'copy'],
    ['new cards, or a shared serial number', HOME, { ...HOME, macs: ['m3'] }, 'unknown'],
    ['another directory', HOME, { ...HOME, inode: '8' }, 'unknown'],
    ['no hardware is visible', HOME, { ...HOME, serials: [], macs: [] }, 'unknown'],
    ['it has moved here', { ...HOME, hasMoved: true }, HOME, 'unknown'],
    ['no record', undefined, HOME, 'unknown'],
  ] as const)
    t.equal(findOrigin(saved, host), expected, label);
});

t.test('only permanent addresses of network cards describe a host', async (t) => {
  const card = (type: string) => ({ address: `mac${type}\n`, addr_assign_type: `${type}\n` });
  const net = {
    eth0: { ...card('0'), device: {} },
    usb0: { ...card('1'), device: {} },
    lo: card('0'),
  };
  const sys = t.testdir({ class: { net, dmi: { id: { product_uuid: 'uuid\n' } } } });
  const { serials, macs } = describeHost(sys, sys);
  t.strictSame([serials.length, macs.length], [1, 1]);
  t.match(describeHost(sys, join(sys, 'none')), { serials: { length: 0 }, macs: { length: 0 } });
});

t.test('each host and the operator learn which is which, whoever connects first', (t) =>
  World.run({}, async (world) => {
    const { identity, session, dataDir } = await world.worker();
    const created = new CloneGuard(dataDir, () => HOME);
    created.trust();
    created.recordHost(world.log);
    const copy = world.folder('copy');
    cpSync(dataDir, copy, { recursive: true });
    const boot = (folder: string, host: HostRecord) => {
      const guard = new CloneGuard(folder, () => host);
      guard.suspect();
      return guard;
    };
    const check = (guard: CloneGuard) => guard.check(world.remotes(), identity);

    await t.rejects(check(boot(copy, OTHER)), /this host has a copy .* here/);
    t.strictSame(world.manager.listCloneConflicts(), [], 'the original has kept its place');

    await session.close();
    const first = boot(copy, OTHER);
    await check(first);
    first.recordHost(world.log);
    t.equal(world.logged(/takes over the node from other hardware/).length, 1);
    const cloned = await world.session(identity, world.folder('clone'));
    await cloned.firstAssignments(5_000);
    await t.rejects(check(boot(dataDir, HOME)), /that host is a copy.* On the copy, to give/);
    t.match(world.manager.listCloneConflicts(), [{ nodeId: identity.nodeId, isOriginal: true }]);

    await t.rejects(check(boot(copy, OTHER)), /nothing shows/, 'a copy never becomes the original');
    writeFileSync(join(dataDir, 'identity/host'), '{"serials":');
    await t.rejects(check(boot(dataDir, HOME)), /nothing shows/, 'a damaged record');
    await cloned.close();
    await t.resolves(check(boot(dataDir, HOME)));
    t.strictSame(world.manager.listCloneConflicts(), []);
  }),
);
