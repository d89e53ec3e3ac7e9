import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import t, { type Test } from 'tap';
import { AcceptGuard } from '../../../src/base/io/accept-guard.ts';
import { useVirtualClock } from '../../support/virtual-clock.ts';

function openGuard(t: Test) {
  const clock = useVirtualClock(t);
  const guard = new AcceptGuard({ total: 8, perAddress: 4 });
  let remotePort = 0;
  /** Admits a fake socket, whose first bytes arrive afterwards. */
  const admit = (remoteAddress: string, bytesRead = 0) => {
    const fields = { remoteAddress, remotePort: ++remotePort, bytesRead: 0, destroyed: false };
    const socket = Object.assign(new EventEmitter(), fields) as unknown as Socket;
    guard.admit(socket, () => Object.assign(socket, { destroyed: true }));
    return Object.assign(socket, { bytesRead });
  };
  const flood = (addressOf: (index: number) => string, bytesRead = 0) =>
    Array.from({ length: 50 }, (_, index) => admit(addressOf(index), bytesRead));
  return { clock, guard, admit, flood };
}

const MEMBER = '127.0.0.1';
const many = (index: number) => `127.0.1.${index}`;

for (const [name, addressOf, bytesRead] of [
  ['idle connections from its own NAT', () => MEMBER, 0],
  ['idle connections from many addresses', many, 0],
  ['handshakes from a few addresses', (index: number) => many(index % 3), 1],
  ['handshakes from one IPv6 network', (index: number) => `fd00::${index}`, 1],
] as const)
  t.test(`a new member's handshake survives ${name}`, async (t) => {
    const { guard, admit, flood } = openGuard(t);
    flood(addressOf, bytesRead);
    const member = admit(MEMBER, 1);
    flood(addressOf, bytesRead);
    t.equal(member.destroyed, false);
    t.ok(guard.size <= 8);
  });

t.test('a known address displaces any stranger, and may be slow', async (t) => {
  const { clock, guard, admit, flood } = openGuard(t);
  const first = admit(`::ffff:${MEMBER}`);
  guard.release(first);
  guard.trust(first);
  flood(many, 1);
  const members = [first, admit(MEMBER, 1), admit(MEMBER, 1)];
  clock.stall(10_000);
  flood(many, 1);
  t.notOk(members.some(({ destroyed }) => destroyed));
});

t.test('a burst leaves running handshakes alone, until they are overdue', async (t) => {
  const { clock, admit, flood } = openGuard(t);
  const burst = flood(() => MEMBER, 1);
  const survivors = () => burst.flatMap(({ destroyed }, index) => (destroyed ? [] : index));
  t.strictSame(survivors(), [0, 1, 2, 3]);
  clock.stall(4_000);
  t.equal(admit(MEMBER).destroyed, false);
  t.strictSame(survivors(), [1, 2, 3]);
});
