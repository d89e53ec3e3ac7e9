import t from 'tap';
import { chooseVolumeNode, listRows, locate } from '../../../src/features/volumes/cli/inventory.ts';
import { moveVolumes } from '../../../src/features/volumes/cli/move.ts';
import { exactly } from '../../support/exactly.ts';

const node = (id: string, more = {}) => ({ id, hostname: id, volumes: [], runtimes: [], ...more });
const pin = { service: 'db', slot: 1, nodeId: 'a', hostname: 'a', data: ['data'], version: 1 };
const swarm = (...nodes: object[]) => ({ nodes, pins: [pin] }) as never;

t.test('the volumes of an engine that does not answer are unknown, not missing', async (t) => {
  for (const [isEngineAway, state, refusal] of [
    [true, 'unknown', /engine does not answer/],
    [false, 'missing', /has no volume/],
  ] as const) {
    const all = swarm(node('a', { isEngineAway }), node('b'));
    t.match(listRows(all, false), exactly([{ name: /^data$/, state }]));
    t.throws(() => locate(all, 'data', {}), refusal);
    await t.rejects(moveVolumes(undefined as never, all, ['db.1', 'b'], {}), refusal);
  }
});

t.test('a host name means the node that answers', async (t) => {
  const all = swarm(node('a', { error: 'it is down' }), node('b', { hostname: 'a' }));
  t.equal(chooseVolumeNode(all, 'data', { node: 'a' })?.id, 'b');
});

t.test(
  "a move is refused for the replica's own lost volume, not for that of another pin",
  async (t) => {
    const claim = (name: string) => ({ name, runtime: 'host', generation: 0 });
    const pins = [
      { ...pin, claims: [claim('data')] },
      { ...pin, service: 'old', data: ['data', 'logs'], claims: ['data', 'logs'].map(claim) },
    ];
    const volumes = [{ name: 'data', runtime: 'host', users: ['a user'] }];
    const all = { nodes: [node('a', { volumes, digestFormat: 2 }), node('b')], pins } as never;
    const client = { find: async () => ({ Spec: {} }) } as never;
    const move = (replica: string) => moveVolumes(client, all, [replica, 'b'], {});
    await t.rejects(move('old.1'), /volume logs does not exist/);
    await t.rejects(move('db.1'), /is in use/, 'the next check');
  },
);
