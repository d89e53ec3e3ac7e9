import t from 'tap';
import { GossipSync } from '../../../src/agent/swarm/gossip-sync.js';
import type { Roster } from '../../../src/gossip/index.js';

const NODES = [
  { id: 'boss', role: 'manager', hasPairKeys: true },
  { id: 'old', role: 'worker', isLegacy: true },
  { id: 'unflagged', role: 'worker' },
].map((node) => ({ ...node, peerId: '', gossipAddress: '127.0.0.1', gossipPort: 7946 }));

function open() {
  const seen = { abandoned: [] as string[], roster: new Map() as Roster };
  const setRoster = (roster: Roster) => Object.assign(seen, { roster });
  const gossip = new Proxy({}, { get: (_, name) => (name === 'setRoster' ? setRoster : () => {}) });
  const session = { abandon: (address: string) => seen.abandoned.push(address) };
  const sync = new GossipSync(gossip as never, 'self', session as never);
  const update = (cluster: object) => sync.update({ nodes: NODES, cluster } as never);
  update({});
  return { sync, seen, update };
}

t.test("only a manager's move ends the session at its address", async (t) => {
  const { sync, seen } = open();
  const move = (id: string) =>
    sync.onMember({
      member: { id, address: '127.0.0.2', port: 7946, state: 'alive', incarnation: 1 },
      previousAddress: '127.0.0.1',
      from: 'alive',
      forgotten: false,
    });
  move('old');
  move('invented');
  t.strictSame(seen.abandoned, []);
  move('boss');
  t.strictSame(seen.abandoned, ['127.0.0.1']);
});

t.test('a node that an older manager described is protected once trust is enforced', async (t) => {
  const { seen, update } = open();
  const strict = () => [...seen.roster].flatMap(([id, one]) => (one.hasPairKeys ? id : []));
  t.strictSame(strict(), ['boss']);
  update({ enforcesTrust: true });
  t.strictSame(strict(), ['boss', 'unflagged']);
});
