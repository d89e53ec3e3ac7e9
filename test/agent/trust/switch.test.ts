import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { PeerTrust } from '../../../src/agent/trust/peer-trust.ts';
import { RejectedClaims } from '../../../src/agent/trust/rejected-claims.ts';
import { clusterOf } from '../../../src/control/store/index.ts';
import type { NodeId, NodeState } from '../../../src/model/swarm-model.ts';
import { listTrustObstacles, TRUST_LEVEL } from '../../../src/model/trust.ts';
import { nodeOf } from '../../control/orchestrate/objects.ts';
import { SeededStore } from '../../control/store/core/seeded-store.ts';

const facts = (isOn: boolean, ...legacy: string[]) => ({
  cluster: isOn ? { enforcesTrust: true as const } : {},
  nodes: legacy.map((id) => ({ id: id as NodeId, isLegacy: true as const })),
});

t.test('the switch waits for every node, and no node turns it off', async (t) => {
  const store = new SeededStore(TRUST_LEVEL);
  const node = nodeOf('shop');
  for (const { id } of [...store.state.rows('node')]) store.do({ kind: 'node_leave', nodeId: id });
  store.do({ kind: 'node_create', node });
  const after = (featureLevel: number, state: NodeState) => {
    const observation = { state, description: { ...node.description, featureLevel } };
    store.do({ kind: 'node_observe', nodeId: node.id, observation });
    store.do({ kind: 'trust_enforce' });
    const isOn = clusterOf(store.state).enforcesTrust === true;
    return [isOn, listTrustObstacles(store.state.rows('node'), isOn).length];
  };
  t.same(after(TRUST_LEVEL - 1, 'ready'), [false, 1], 'an old node');
  t.same(after(TRUST_LEVEL, 'down'), [false, 1], 'a node that would miss its grants');
  t.same(after(TRUST_LEVEL, 'ready'), [true, 0]);
  t.same(after(TRUST_LEVEL, 'down'), [true, 0]);
  t.same(after(1, 'ready'), [true, 1], 'a node that claims to be old is only named');
});

t.test('an exemption ends after the grace period, and covers only its node', async (t) => {
  t.ok(new PeerTrust(facts(true)).isStrict('a'), 'a restart has no grace period');
  const trust = new PeerTrust(facts(false), 1);
  const seen: boolean[][] = [];
  trust.onChange(() => seen.push([trust.isStrict('a'), trust.isStrict('b')]));
  trust.update(facts(true));
  t.notOk(trust.isStrict('a'));
  await delay(5);
  trust.update(facts(true, 'a'));
  trust.update(facts(true));
  await delay(5);
  t.same(seen, [
    [true, true],
    [false, true],
    [true, true],
  ]);
});

t.test('a rejected claim is counted each time, logged once, and shown for a while', async (t) => {
  let nowMs = 0;
  let lines = 0;
  const claims = new RejectedClaims({
    log: { warn: () => void lines++ },
    hostnameOf: (id) => (id === 'a' ? 'shop' : undefined),
    nowMs: () => nowMs,
  });
  for (const id of ['a', 'a', 'stranger']) claims.reject('endpoint_grant', id);
  t.same([claims.counts.endpoint_grant, lines], [3, 1]);
  t.match(claims.problems(), [{ code: 'claim_rejected', text: /did not grant to node shop$/ }]);
  nowMs = 3_600_000;
  t.same(claims.problems(), []);
});

t.test('a retracted forgery stays reported, but an outdated endpoint does not', async (t) => {
  const claims = new RejectedClaims({ log: { warn() {} }, hostnameOf: (id) => id, nowMs: () => 0 });
  let isCurrent = true;
  claims.reject('endpoint_withdrawn', 'late', () => isCurrent);
  claims.reject('endpoint_grant', 'thief', () => isCurrent);
  t.equal(claims.problems().length, 2);
  isCurrent = false;
  t.strictSame(
    claims.problems().map(({ text }) => text.split(' ').at(-1)),
    ['thief'],
  );
});
