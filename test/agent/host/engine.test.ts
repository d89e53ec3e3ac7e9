import { join } from 'node:path';
import t, { type Test } from 'tap';
import { loadConfig } from '../../../src/agent/host/config.ts';
import { Engine } from '../../../src/agent/host/engine.ts';
import { openLog } from '../../../src/agent/host/log.ts';
import { preflight } from '../../../src/agent/host/preflight.ts';
import { Runtimes } from '../../../src/agent/tasks/runtimes.ts';
import { RuntimeError } from '../../../src/runtime/index.ts';
import { FakeEngine } from '../../support/fake-engine.ts';
import { until } from '../../support/until.ts';

const log = openLog({ logLevel: 'silent' } as never);

function fakeEngine(t: Test): FakeEngine {
  const fake: FakeEngine = new FakeEngine(({ path }) => ({
    json:
      path === '/containers/json'
        ? []
        : { Version: '1', ApiVersion: '1', Plugins: {}, Labels: [`api=${fake.apiVersion}`] },
  }));
  t.teardown(() => fake.remove());
  return fake;
}

async function watch(t: Test, sockets: readonly string[], socket: string): Promise<Engine> {
  const config = { engineSocket: undefined, socket };
  const engine = (await Engine.watch(config, log, { sockets, pingIntervalMs: 10 })) as Engine;
  // The timer of the pings does not keep the process alive.
  const alive = setInterval(() => undefined, 1_000);
  t.teardown(() => {
    clearInterval(alive);
    engine.close();
  });
  return engine;
}

t.test('an engine that is too old is offered no task until its upgrade', async (t) => {
  const fake = fakeEngine(t);
  fake.apiVersion = '1.40';
  await fake.start();
  const engine = await watch(t, [fake.socketPath], join(fake.dir, 'own'));
  const config = loadConfig({ 'data-dir': fake.dir });
  const runtimes = await Runtimes.open(config, { id: 'a' }, engine, undefined, log);
  t.teardown(() => runtimes.close());
  t.strictSame([engine.isTooOld, runtimes.kinds], [true, ['host']]);
  t.strictSame(await runtimes.all.at(-1)?.list(), [], 'its containers are still listed');
  fake.apiVersion = '1.41';
  await until(() => runtimes.kinds.includes('engine'));
});

t.test('an engine that hangs or is down is a fault of containers only', async (t) => {
  const fake = fakeEngine(t);
  await fake.start();
  const engine = await watch(t, [fake.socketPath], join(fake.dir, 'own'));
  const config = loadConfig({ 'data-dir': fake.dir });
  const runtimes = await Runtimes.open(config, { id: 'a' }, engine, undefined, log);
  t.teardown(() => runtimes.close());
  const { condition } = runtimes;
  const late = new RuntimeError({ code: 'RUNTIME_UNAVAILABLE', isLate: true }, 'no answer');
  await runtimes.suspect(new Error('no such image'), 'engine', 'prepare');
  await runtimes.suspect(late, 'engine', 'start');
  t.strictSame(condition.faults, [], 'either can be caused by the task');
  await runtimes.suspect(late, 'engine', 'prepare');
  t.match(condition.find('engine'), { code: 'engine_missing', evidence: /create a container/ });
  await fake.stop();
  await runtimes.suspect(new Error('any'), 'engine', 'prepare');
  t.match(condition.problems, [{ code: 'engine_missing', text: /does not answer/ }]);
  t.strictSame([condition.find('host'), runtimes.kinds], [undefined, ['host']]);
  await fake.start();
  await until(() => condition.faults.length === 0);
});

t.test('a kernel that is too old is refused with the remedy', async (t) => {
  t.throws(() => preflight(undefined, '5.4.0-216-generic'), {
    code: 'PREFLIGHT_KERNEL',
    message: /Linux 5.4.0-216-generic is too old: install Linux 5.10 or later/,
  });
});

t.test('follows an engine that starts later, stops, and returns upgraded', async (t) => {
  const [other, fake] = [fakeEngine(t), fakeEngine(t)];
  const engine = await watch(t, [other.socketPath, fake.socketPath], join(fake.dir, 'own'));
  const config = loadConfig({ 'data-dir': fake.dir });
  const runtimes = await Runtimes.open(config, { id: 'a' }, engine, undefined, log);
  t.teardown(() => runtimes.close());
  const after = (change: Promise<void>) =>
    Promise.all([change, new Promise<void>((resolve) => runtimes.onChange(resolve))]);
  const announced = () => [
    runtimes.kinds.includes('engine'),
    runtimes.descriptions.at(-1)?.labels['api'],
  ];
  const list = async () => runtimes.all.find(({ kind }) => kind === 'engine')?.list();

  t.equal(engine.socketPath, undefined);
  t.strictSame(announced(), [false, undefined]);
  await t.rejects(list(), { code: 'RUNTIME_UNAVAILABLE' });

  await after(fake.start());
  t.strictSame(announced(), [true, '1.41']);
  t.strictSame(await list(), []);

  await other.start();
  await after(fake.stop());
  t.strictSame(announced(), [false, '1.41'], 'labels remain; another engine is not adopted');

  [fake.apiVersion, fake.minApiVersion] = ['1.52', '1.44'];
  await after(fake.start());
  t.strictSame(announced(), [true, '1.52']);
  t.equal(engine.apiVersion, '1.52');
  t.strictSame(await list(), []);
});

t.test('announces a new description only if it differs', async (t) => {
  const fake = fakeEngine(t);
  await fake.start();
  const engine = await watch(t, [fake.socketPath], join(fake.dir, 'own'));
  const config = loadConfig({ 'data-dir': fake.dir });
  const runtimes = await Runtimes.open(config, { id: 'a' }, engine, undefined, log);
  t.teardown(() => runtimes.close());
  const announced: unknown[] = [];
  runtimes.onChange(() => announced.push(runtimes.descriptions.at(-1)?.labels));
  const reload = () => fake.emit({ Action: 'reload', Actor: { ID: 'engine' } });
  await until(() => {
    reload();
    return fake.requests.filter(({ path }) => path === '/plugins').length > 3;
  });
  fake.answer = () => ({ json: { Version: '1', ApiVersion: '1', Labels: ['disk=ssd'] } });
  reload();
  await until(() => announced.length > 0);
  t.strictSame(announced, [{ disk: 'ssd' }]);
});

t.test('suspects an engine whose events have ended', async (t) => {
  const fake = fakeEngine(t);
  await fake.start();
  const engine = await watch(t, [fake.socketPath], join(fake.dir, 'own'));
  const suspicions = t.capture(engine, 'suspect', engine.suspect);
  const config = loadConfig({ 'data-dir': fake.dir });
  const runtimes = await Runtimes.open(config, { id: 'a' }, engine, undefined, log);
  t.teardown(() => runtimes.close());
  await until(() => fake.hasSubscriber);
  await fake.stop();
  await until(() => suspicions.calls.length > 0 && engine.isUnreachable);
  t.equal(suspicions.calls.length, 1);
});

t.test("does not take the agent's own socket for an engine", async (t) => {
  const own = fakeEngine(t);
  await own.start();
  t.equal((await watch(t, [own.socketPath], own.socketPath)).socketPath, undefined);
});
