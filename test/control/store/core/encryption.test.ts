import t from 'tap';
import { describeEncryption } from '../../../../src/control/store/core/decide-encryption.ts';
import { secretsOf } from '../../../../src/control/store/core/decision.ts';
import type { NodeDescription, NodeState } from '../../../../src/model/swarm-model.ts';
import { exactly } from '../../../support/exactly.ts';
import { Bench, networkId, networkSpec, node, nodeId } from '../../support.ts';

const REQUIRE = { kind: 'encryption_update', required: true, networks: [] } as const;

/** A swarm with the nodes host1 and host2, and the network net1. */
function openSwarm() {
  const bench = new Bench();
  const report = (n: number, more: Partial<NodeDescription> = {}, state: NodeState = 'ready') => {
    const { description: base } = node(nodeId(n));
    const description = { ...base, hostname: `host${n}`, ...more };
    bench.do({ kind: 'node_observe', nodeId: nodeId(n), observation: { description, state } });
  };
  for (const n of [1, 2]) {
    bench.do({ kind: 'node_create', node: node(nodeId(n)) });
    report(n);
  }
  bench.network(1);
  return {
    bench,
    report,
    confirm: (n: number) =>
      report(n, { encryption: { step: secretsOf(bench.state).encryptionStep ?? 0 } }),
    advance: () => {
      bench.do({ kind: 'encryption_advance' });
      return bench.state.row('network', networkId(1))?.encryptionPhase;
    },
    status: () => describeEncryption(bench.state),
  };
}

const OBSTACLES = [
  [{ encryption: { isUnsupported: true } }, /host2 has a packet driver without encryption: /],
  [{ encryption: { staticVnis: [4097] } }, /host2 has a static VTEP in it: remove VNI 4097/],
] as const;

t.test('a node that would lose traffic refuses or holds a switch while it is up', async (t) => {
  for (const [description, message] of OBSTACLES) {
    const { bench, report, confirm, advance, status } = openSwarm();
    report(2, description);
    t.match(bench.refusal(REQUIRE), { code: 'SWARM_PRECONDITION', message });
    report(2, description, 'down');
    bench.do(REQUIRE);
    confirm(1);
    report(2, description);
    t.equal(advance(), 'accepting');
    t.match(status().pending[0], message);
    report(2, description, 'down');
    t.equal(advance(), 'sending');
    t.equal(advance(), 'sending');
    t.match(status().pending, exactly([/^the encryption of network net1 waits for node host1: /]));
    confirm(1);
    t.equal(advance(), 'switched');
    confirm(1);
    t.strictSame(status(), {
      required: true,
      rotatingKeys: false,
      pending: [],
      missedBy: ['host2'],
    });
  }
});

t.test('a swarm that requires encryption has no plain network', async (t) => {
  const { bench } = openSwarm();
  const off = { driverOptions: { encrypted: 'false' } };
  bench.network(2, off);
  t.match(bench.refusal(REQUIRE)?.message, /net2 was created with encryption off: /);
  bench.do({ ...REQUIRE, networks: ['net2'] });
  const spec = networkSpec('net3', off);
  t.match(bench.refusal({ kind: 'network_create', id: networkId(3), spec }), {
    message: /this swarm requires encryption: /,
  });
  bench.network(3);
  bench.do({ kind: 'ingress_create', id: networkId(4) });
  bench.do({ ...REQUIRE, required: false });
  bench.network(5);
  t.strictSame(
    Array.from(bench.state.rows('network'), (one) => one.encryptionPhase ?? one.isSealed),
    ['accepting', 'accepting', true, true, undefined],
  );
  t.match(bench.refusal({ ...REQUIRE, networks: ['none'] }), { code: 'SWARM_NOT_FOUND' });
});

t.test('a silent node delays each step of a key replacement by 15 s', async (t) => {
  const { bench, status } = openSwarm();
  bench.do({ kind: 'node_remove', nodeId: nodeId(2), force: true });
  const rings = new Map<string, number>();
  // Each command of the bench takes a second.
  for (let second = 0; status().rotatingKeys; second++) {
    bench.do({ kind: 'gossip_keys_replace', secret: `k${second}` });
    const ring = secretsOf(bench.state).gossipKeys.map(({ secret }) => secret);
    rings.set(ring.join(' '), rings.get(ring.join(' ')) ?? second);
  }
  t.strictSame(Object.fromEntries(rings), { 'a k0': 0, 'k0 a k15': 15, 'k0 k15': 30 });
});
