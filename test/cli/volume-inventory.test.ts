import t from 'tap';
import { chooseNode, listRows, locate } from '../../src/cli/volume/inventory.js';
import { moveVolumes } from '../../src/cli/volume/move.js';
import { chooseFormat } from '../../src/cli/volume/transfer.js';

const node = (id: string, more = {}) => ({ id, hostname: id, volumes: [], runtimes: [], ...more });
const pin = { service: 'db', slot: 1, nodeId: 'a', hostname: 'a', data: ['data'], version: 1 };
const swarm = (...nodes: object[]) => ({ nodes, pins: [pin] }) as never;

t.test('the volumes of an engine that does not answer are unknown, not missing', async (t) => {
  for (const [isEngineAway, state, refusal] of [
    [true, 'unknown', /engine does not answer/],
    [false, 'missing', /has no volume/],
  ] as const) {
    const all = swarm(node('a', { isEngineAway }), node('b'));
    t.match(listRows(all, false), [{ name: 'data', state }]);
    t.throws(() => locate(all, 'data', {}), refusal);
    await t.rejects(moveVolumes(undefined as never, all, ['db.1', 'b'], {}), refusal);
  }
});

t.test('a host name means the node that answers', async (t) => {
  const all = swarm(node('a', { error: 'it is down' }), node('b', { hostname: 'a' }));
  t.equal(chooseNode(all, 'data', { node: 'a' })?.id, 'b');
});

t.test('a node of release 0.5 gets digests that it can verify', async (t) => {
  const current = node('a', { digestFormat: 2 });
  t.equal(chooseFormat([current, node('b', { error: 'it is down' })]), 2);
  t.equal(chooseFormat([current, node('b')]), 1);
});
