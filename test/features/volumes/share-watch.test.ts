import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { Engine } from '../../../src/agent/host/engine.ts';
import { ShareWatch } from '../../../src/features/volumes/node/share-watch.ts';
import { scratch } from '../../e2e/support/lab.ts';
import { until } from '../../support/until.ts';

const POLL_MS = 10;

t.test('the volumes are listed only after a sign of change', async (t) => {
  const dataDir = scratch(t);
  const engineSocket = join(dataDir, 'engine.sock');
  let [names, lists] = [['first'], 0];
  let events: ServerResponse | undefined;
  const server = createServer(({ url = '' }, response) => {
    response.setHeader('Api-Version', '1.45');
    if (url.includes('/events')) {
      events = response;
      return response.flushHeaders();
    }
    lists += Number(url.includes('/volumes'));
    const volume = { Driver: 'rbd', Mountpoint: '', Scope: 'global' };
    response.end(JSON.stringify({ Volumes: names.map((Name) => ({ ...volume, Name })) }));
  }).listen(engineSocket);
  await once(server, 'listening');
  const config = { dataDir, engineSocket, socket: join(dataDir, 'agent.sock') };
  const engine = await Engine.watch(config, { info() {}, warn() {} } as never);
  const watch = new ShareWatch({ config, engine } as never, () => {}, POLL_MS);
  t.teardown(() => {
    watch.close();
    engine?.close();
    server.close().closeAllConnections();
  });
  const untilReported = (name: string) =>
    until(`it reports ${name}`, 10_000, () => watch.value?.some(({ source }) => source === name));
  const create = (ID: string, driver: string) =>
    events?.write(
      `${JSON.stringify({ Action: 'create', Actor: { ID, Attributes: { driver } } })}\n`,
    );

  await until('it subscribes', 10_000, () => events !== undefined);
  names = ['local'];
  create('local', 'rbd');
  await untilReported('local');
  names = ['remote'];
  watch.seek(['remote']);
  await untilReported('remote');

  await delay(10 * POLL_MS);
  const before = lists;
  create('a'.repeat(64), 'local');
  watch.seek(['/srv/link', 'remote']);
  await delay(20 * POLL_MS);
  t.equal(lists, before, 'an idle node asks no plugin');

  names = ['missed'];
  events?.end();
  await untilReported('missed');
});
