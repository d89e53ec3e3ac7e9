import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { DescriptionWatch } from '../../../src/runtime/engine/io/description-watch.ts';
import { EngineClient } from '../../../src/runtime/engine/io/engine-client.ts';
import { listManagedPlugins } from '../../../src/runtime/engine/io/engine-plugins.ts';
import { FakeEngine } from '../../support/fake-engine.ts';
import { until } from '../../support/until.ts';

async function open(t: Test) {
  const fake = new FakeEngine(() => ({}));
  await fake.start();
  const client = new EngineClient(fake.socketPath);
  t.teardown(() => {
    client.close();
    return fake.remove();
  });
  return { fake, client };
}

const plugin = (Name: string, Enabled: boolean, ...Types: string[]) => ({
  Name,
  Enabled,
  Config: { Interface: { Types } },
});

t.test('lists the enabled volume and log plugins', async (t) => {
  const { fake, client } = await open(t);
  const json = [
    plugin('nas:latest', true, 'docker.volumedriver/1.0'),
    plugin('off:latest', false, 'docker.volumedriver/1.0'),
    { Name: 7 },
    plugin('org/both:2', true, 'docker.logdriver/1.0', 'docker.volumedriver/1.0'),
    plugin('other:1', true, 'docker.authz/1.0', 'docker.networkdriver/1.0', 'x.volumedriver/1.0'),
  ];
  fake.answer = () => ({ json });
  t.strictSame(await listManagedPlugins(client), [
    { type: 'Volume', name: 'nas:latest' },
    { type: 'Log', name: 'org/both:2' },
    { type: 'Volume', name: 'org/both:2' },
  ]);
  for (const status of [403, 404]) {
    fake.answer = () => ({ status });
    t.strictSame(await listManagedPlugins(client), []);
  }
  fake.answer = () => ({ status: 500 });
  const failure = await listManagedPlugins(client).catch((error: unknown) => error);
  t.match(failure, { status: 500 }, 'a failure is no empty list');
});

t.test('reports events, restarts and legacy plugins', async (t) => {
  const { fake, client } = await open(t);
  let changes = 0;
  const watch = new DescriptionWatch(client, () => changes++, 1);
  t.teardown(() => watch.close());
  const countListings = () => fake.requests.filter(({ path }) => path === '/volumes').length;
  // The machine's own legacy plugins, if it has any, cause one more change.
  const untilConnected = async (before: number) => {
    await until(() => changes > before);
    await client.act({ path: '/version' });
    await client.act({ path: '/version' });
  };
  await untilConnected(0);

  const [known, listings] = [changes, countListings()];
  fake.emit({ Action: 'create', Actor: { ID: 'a', Attributes: { driver: 'local' } } });
  fake.emit({ Action: 'enable', Actor: { ID: 'nas:latest' } });
  await until(() => changes > known);
  t.strictSame([changes, countListings()], [known + 1, listings]);

  mkdirSync(join(fake.dir, 'docker/plugins'), { recursive: true });
  writeFileSync(join(fake.dir, 'docker/plugins/old.sock'), '');
  await until(() => changes > known + 1);
  t.equal(countListings(), listings + 1, 'a listing makes the engine load the plugin');

  await fake.stop();
  await fake.start();
  await untilConnected(changes);
});
