import t from 'tap';
import type { AgentClient } from '../../../src/cli/client/agent-client.ts';
import { moveVolumes } from '../../../src/features/volumes/cli/move.ts';
import type { SwarmVolumes } from '../../../src/model/volumes.ts';

const volume = { name: 'data', runtime: 'host', labels: {}, users: ['db.1'] };
const all = {
  nodes: [
    { id: 'a', hostname: 'a', volumes: [volume] },
    { id: 'b', hostname: 'b', volumes: [] },
  ],
  pins: [{ service: 'db', slot: 1, nodeId: 'a', hostname: 'a', data: ['data'] }],
} as unknown as SwarmVolumes;

t.test('the move of a running member does not advise scaling its cluster down', async (t) => {
  const move = (Labels: object) => {
    const client = { find: async () => ({ Spec: { Labels } }) } as unknown as AgentClient;
    return moveVolumes(client, all, ['db.1', 'b'], {});
  };
  await t.rejects(move({}), { message: /with 'shoal service scale db=0' or 'shoal node update/ });
  await t.rejects(move({ 'shoal.cluster': 'db' }), {
    message: /first, with 'shoal node update --availability drain a', which waits/,
  });
});
