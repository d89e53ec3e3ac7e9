/** What a node's release lets it do in the swarm. */
import t from 'tap';
import { PROTOCOL_VERSION } from '../../../../src/model/protocol-version.ts';
import { hasLiveHost, type NodeId, type NodeRole } from '../../../../src/model/swarm-model.ts';
import { nodeOf } from '../../orchestrate/objects.ts';
import { SeededStore } from './seeded-store.ts';

const [CURRENT, PREVIOUS, OUTDATED] = [0, 1, 2].map((age) => PROTOCOL_VERSION - age) as [
  number,
  number,
  number,
];
const nodeId = 'a' as NodeId;

function join(role: NodeRole, featureLevel: number | undefined) {
  const node = nodeOf('a', { role });
  const { featureLevel: _, ...rest } = node.description;
  const description = { ...rest, ...(featureLevel && { featureLevel }) };
  return { kind: 'node_create', node: { ...node, description } } as const;
}

t.test('an outdated program cannot join, and only a current one as a manager', async (t) => {
  const store = new SeededStore();
  const tooOld = /^SWARM_PRECONDITION: node a runs Shoal 1, which is too old .*shoal node add/;
  for (const role of ['worker', 'manager'] as const) {
    for (const version of [OUTDATED, undefined])
      t.match(store.refusal(join(role, version)), tooOld);
    for (const version of [CURRENT, CURRENT + 1])
      t.equal(store.refusal(join(role, version)), undefined);
  }
  t.equal(store.refusal(join('worker', PREVIOUS)), undefined);
  t.match(store.refusal(join('manager', PREVIOUS)), /^SWARM_PRECONDITION: .*upgrade it first/);
});

t.test('a worker is promoted only after its upgrade', async (t) => {
  for (const featureLevel of [OUTDATED, PREVIOUS, CURRENT]) {
    const store = new SeededStore();
    const { version, spec } = store.node('a', { featureLevel });
    const refusal = store.refusal({
      kind: 'node_update',
      nodeId,
      version,
      spec: { ...spec, role: 'manager' },
    });
    if (featureLevel === CURRENT) t.equal(refusal, undefined);
    else t.match(refusal, /^SWARM_PRECONDITION: .*'shoal node upgrade'/);
  }
});

t.test('an outdated member is not refused, and can be changed', async (t) => {
  const store = new SeededStore();
  const { version, spec } = store.node('a', { featureLevel: OUTDATED });
  t.strictSame(store.do(join('worker', OUTDATED)), { id: 'a', changes: [] }, 'a repeated join');
  store.do({ kind: 'node_update', nodeId, version, spec: { ...spec, availability: 'drain' } });
  t.equal(store.row('node', 'a').spec.availability, 'drain');
});

t.test(
  'the tasks of an outdated node that is down count as running, until it leaves',
  async (t) => {
    for (const featureLevel of [OUTDATED, PREVIOUS]) {
      const store = new SeededStore();
      store.node('a', { featureLevel });
      const isLive = () => hasLiveHost(store.row('node', 'a'));
      store.do({ kind: 'node_observe', nodeId, observation: { state: 'down' } });
      t.equal(isLive(), featureLevel === OUTDATED);
      store.do({ kind: 'node_leave', nodeId });
      t.equal(isLive(), false);
    }
  },
);
