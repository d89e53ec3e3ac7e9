import t from 'tap';
import { GossipSync } from '../../../src/agent/swarm/gossip-sync.ts';

const NODES = [
  { id: 'boss', role: 'manager' },
  { id: 'till', role: 'worker' },
].map((node) => ({ ...node, peerId: '', gossipAddress: '127.0.0.1', gossipPort: 7946 }));

function open() {
  const seen = { abandoned: [] as string[] };
  const gossip = new Proxy({}, { get: () => () => {} });
  const session = { abandon: (address: string) => seen.abandoned.push(address) };
  const sync = new GossipSync(gossip as never, 'self', session as never);
  sync.update({ nodes: NODES } as never);
  return { sync, seen };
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
  move('till');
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
