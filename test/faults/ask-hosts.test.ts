import t from 'tap';
import { askHosts } from '../../src/faults/node/ask-hosts.ts';
import type { NodeId } from '../../src/model/swarm-model.ts';

const HOST = { hostname: 'a', gossipAddress: '192.0.2.1', gossipPort: 7946, hasLeft: false };

async function findSilent(old: Partial<typeof HOST>, responding = 'new') {
  const asked = await askHosts(
    [
      { ...HOST, id: 'old' as NodeId, hasLeft: true, ...old },
      { ...HOST, id: 'new' as NodeId },
    ],
    async ({ id }) => (id === responding ? [] : undefined),
  );
  return asked.filter(({ answer }) => !answer).map(({ node }) => node.id);
}

t.test('skips the old entry of a host that has left and joined again', async (t) => {
  t.strictSame(await findSilent({}), []);
});

t.test('reports every entry that may still have a fault', async (t) => {
  t.strictSame(await findSilent({ hasLeft: false }), ['old'], 'a twin behind another NAT');
  t.strictSame(await findSilent({ hostname: 'b' }), ['old'], 'behind the same NAT');
  t.strictSame(await findSilent({ gossipAddress: '192.0.2.2' }), ['old'], 'a reused name');
  t.strictSame(await findSilent({ gossipPort: 7947 }), ['old'], 'another agent');
  t.strictSame(await findSilent({}, 'none'), ['new', 'old'], 'the new entry is silent too');
});
