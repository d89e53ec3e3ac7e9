import { once } from 'node:events';
import { createServer } from 'node:net';
import t from 'tap';
import { type EngineCall, EngineClient } from '../../../src/runtime/engine/io/engine-client.ts';
import { FakeEngine } from '../../support/fake-engine.ts';

const engine = new FakeEngine(() => ({}));
const client = new EngineClient(engine.socketPath);
t.before(() => engine.start());
t.teardown(() => {
  client.close();
  return engine.remove();
});

t.test('accepts the timeout of any grace period', async (t) => {
  for (const msMax of [30_000.000_001, 2 ** 31, 2 ** 43])
    await t.resolves(client.act({ path: '/containers/c/stop', msMax }), `${msMax} ms`);
});

t.test(
  'a call that times out makes the engine unavailable, unless it asks a registry',
  async (t) => {
    const path = `${engine.socketPath}.frozen`;
    const frozen = createServer((socket) => socket.resume()).listen(path);
    await once(frozen, 'listening');
    const waiting = new EngineClient(path);
    t.teardown(() => {
      waiting.close();
      frozen.close();
    });
    const call = { path: '/containers/create', msMax: 20 };
    const readError = (sent: EngineCall) => waiting.act(sent).catch((error) => error);
    t.equal((await readError(call)).isUnavailable, true);
    t.equal((await readError({ ...call, asksRegistry: true })).isUnavailable, false);
  },
);

t.test('negotiates again when the engine refuses the version, but only once', async (t) => {
  await client.act({ path: '/info' });
  [engine.apiVersion, engine.minApiVersion] = ['1.44', '1.44'];
  await client.act({ path: '/info' });
  t.equal(engine.requests.at(-1)?.version, '1.44');
  [engine.apiVersion, engine.minApiVersion] = ['1.99', '1.99'];
  await t.rejects(client.act({ path: '/info' }), { status: 400, message: /too old/ });
});

t.test('a container that podman removes during a read is missing', async (t) => {
  let message = '';
  const podman = new FakeEngine(({ path }) =>
    path.startsWith('/containers/') ? { status: 500, json: { message } } : {},
  );
  await podman.start();
  const reader = new EngineClient(podman.socketPath);
  t.teardown(() => {
    reader.close();
    return podman.remove();
  });

  message = 'container c does not exist in database: no such container';
  for (const path of ['/containers/c/json', '/containers/c/stats'])
    await t.rejects(reader.act({ path }), { status: 404, message }, path);
  const start = { method: 'POST', path: '/containers/d/start' } as const;
  await t.rejects(reader.act(start), { status: 500, message }, 'the missing one may be another');

  message = 'database is locked';
  await t.rejects(reader.act({ path: '/containers/c/json' }), { status: 500, message });
});
