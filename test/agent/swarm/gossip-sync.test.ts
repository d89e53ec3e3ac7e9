import t from 'tap';
import { GossipSync } from '../../../src/agent/swarm/gossip-sync.ts';
import type { Roster } from '../../../src/gossip/index.ts';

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

t.test("the nodes of this node's site are sought first, however large the swarm is", async (t) => {
  const seen = new Map<string | symbol, { member: string }[]>();
  const gossip = new Proxy({}, { get: (_, name) => (value: never) => seen.set(name, value) });
  const far = Array.from({ length: 100 }, (_, i) => [`far${i}`, `2001:db8::${i}`]);
  const near = [
    ['other VLAN', '126.0.0.1'],
    ['left', '127.0.0.130'],
    ['till', '127.0.0.3'],
  ];
  const nodes = [...far, ...near, ['self', '127.0.0.2'], ['boss', '2001:db8:1::1']].map(
    ([id, gossipAddress]) => {
      const role = id === 'boss' ? 'manager' : 'worker';
      return { id, gossipAddress, role, peerId: '', hasLeft: id === 'left' };
    },
  );
  new GossipSync(gossip as never, 'self', {} as never).update({ nodes, cluster: {} } as never);
  const members = (call: string) => seen.get(call)!.map(({ member }) => member);
  t.strictSame(members('join').slice(0, 4), ['boss', 'till', 'left', 'other VLAN']);
  t.strictSame(members('setNeighbours'), ['till']);
});

t.test('a node that an older manager described is protected once trust is enforced', async (t) => {
  const { seen, update } = open();
  const strict = () => [...seen.roster].flatMap(([id, one]) => (one.hasPairKeys ? id : []));
  t.strictSame(strict(), ['boss']);
  update({ enforcesTrust: true });
  t.strictSame(strict(), ['boss', 'unflagged']);
});
