import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { openEngineStore } from '../../../../src/features/volumes/storage/stores.ts';
import { scratch } from '../../../cli/shoal.ts';

t.test('a container that is being removed uses no volume, but delays its removal', async (t) => {
  const socket = join(scratch(t), 'engine.sock');
  const volume = { Name: 'data', Driver: 'local', Mountpoint: '/data/_data' };
  const container = { Id: 'old', State: 'removing', Mounts: [{ Name: 'data' }] };
  let listsLeft = 4;
  const server = createServer(({ method, url = '' }, response) => {
    if (method === 'DELETE') response.statusCode = listsLeft < 0 ? 200 : 409;
    const listContainers = () => (listsLeft-- > 0 ? [container] : []);
    response.setHeader('Content-Type', 'application/json');
    response.end(
      JSON.stringify(url.includes('/containers/json') ? listContainers() : { Volumes: [volume] }),
    );
  }).listen(socket);
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const store = openEngineStore({
    name: 'the engine',
    prefix: '',
    headers: {},
    apiVersion: '1.41',
    connect: async () => connect(socket),
  });
  t.strictSame((await store.list())[0]?.containers, []);
  await t.resolves(store.remove('data'));
});
