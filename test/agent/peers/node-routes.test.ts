import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { openLog } from '../../../src/agent/host/log.ts';
import { PeerServer } from '../../../src/agent/peers/peer-server.ts';
import {
  API_VERSION,
  ApiServer,
  json,
  PEER_HEADER,
  PEER_ROLE_HEADER,
  type Route,
} from '../../../src/api/index.ts';
import { FakeBackend } from '../../api/fake-backend.ts';
import { call, temporaryFolder } from '../../api/harness.ts';
import { Planes } from '../../gossip/io/planes.ts';

const log = openLog({ logLevel: 'silent' } as never);
const planes = new Planes();
t.teardown(() => planes.close());
await planes.add('a', 'b');
planes.setMembers();

/** The table of routes opens the first to managers, and the second to all members. */
const MANAGERS = 'faults/prepare';
const MEMBERS = 'faults/control';

async function openNode(self: string) {
  const { tunnels } = planes.get(self);
  const socketPath = join(temporaryFolder(t), 'api.sock');
  const routes = ([MANAGERS, MEMBERS] as const).map(
    (path): Route => ({
      method: 'POST',
      path: `/shoal/v1/${path}`,
      handle: async ({ header, query, body }) =>
        json([self, header(PEER_HEADER), query.get('q'), await body()]),
    }),
  );
  const api = await ApiServer.listen(
    { socketPath },
    {
      backend: FakeBackend.manager(),
      log,
      routes,
      nodes: {
        list: () =>
          ['a', 'b', 'c'].map((id) => ({ id, hostname: `host-${id}`, isSelf: id === self })),
        upstream: (id) => ({
          name: id,
          prefix: '',
          headers: {},
          apiVersion: API_VERSION,
          connect: (signal) => tunnels.open(id, signal),
        }),
      },
    },
  );
  t.teardown(() => api.close());
  new PeerServer({
    gossip: { onTunnel: (handler) => tunnels.onTunnel(handler) },
    isManager: (id) => id === 'a',
    readLog: async function* () {},
    confirm: async () => [],
    docker: api,
    log,
  });
  return (path: string, headers = {}) =>
    call(socketPath, 'POST', `/shoal/v1/nodes/${path}`, [7], headers);
}
const manager = await openNode('a');
const worker = await openNode('b');

t.test('calls a route on a node named by id or host name', async (t) => {
  t.strictSame((await manager(`host-b/${MANAGERS}?q=1`)).body, ['b', 'a', '1', [7]]);
  t.strictSame((await worker(`a/${MEMBERS}`)).body, ['a', 'b', null, [7]]);
  t.strictSame((await worker(`b/${MANAGERS}`)).body, ['b', '', null, [7]], 'on itself');
  t.match(await manager(`x/${MEMBERS}`), { status: 404, text: 'node x not found' });
  t.match(await manager(`c/${MEMBERS}`), { status: 503, text: 'node host-c cannot be reached' });
});

t.test('admits only the nodes that a route names', async (t) => {
  t.match(await worker(`a/${MANAGERS}`), { status: 403, text: 'only managers' });
  t.match(await worker(`a/${MANAGERS}`, { [PEER_ROLE_HEADER]: 'manager' }), { status: 403 });
  t.match(await manager('b/reload'), { status: 403, text: 'on that node' });
  t.match(await worker(`a/nodes/b/${MANAGERS}`), { status: 404 }, 'no second hop');
  t.match(await worker('a/../../swarm/leave'), { status: 404 });
});

t.test('only managers reach the containers of another node', async (t) => {
  const ask = async (from: string, to: string, method: string, path: string) => {
    const tunnel = await planes.get(from).tunnels.open(to, new AbortController().signal);
    const sent = request({ method, path: `/docker/v1.41${path}`, createConnection: () => tunnel });
    const [answer] = (await once(sent.end(), 'response')) as [IncomingMessage];
    return `${answer.statusCode} ${await text(answer)}`;
  };
  for (const verb of [
    'start',
    'stop',
    'restart',
    'kill',
    'pause',
    'unpause',
    'wait',
    'update',
    'rename',
    '',
  ]) {
    const [method, path] =
      verb === '' ? ['DELETE', '/containers/c'] : ['POST', `/containers/c/${verb}`];
    t.match(await ask('a', 'b', method, path), /^404 .*No such container: c/, verb);
    t.match(await ask('b', 'a', method, path), /^403 .*only managers/, verb);
  }
  for (const verb of ['create', 'prune'])
    t.match(await ask('a', 'b', 'POST', `/containers/${verb}`), /^404 .*no such route/);
});
