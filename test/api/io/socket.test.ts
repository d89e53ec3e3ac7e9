import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, lstatSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { ApiServer } from '../../../src/api/index.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { FakeBackend } from '../fake-backend.ts';
import { call, temporaryFolder } from '../harness.ts';

const open = (socketPath: string) =>
  ApiServer.listen({ socketPath }, { backend: FakeBackend.manager(), log: silentLogger });

t.test('creates the socket for owner and group, and removes it on close', async (t) => {
  const path = join(temporaryFolder(t), 'deep/er/api.sock');
  const api = await open(path);
  t.equal(lstatSync(path).mode & 0o777, 0o660);
  t.equal((await call(path, 'GET', '/_ping')).status, 200);
  await api.close();
  await api.close();
  t.notOk(existsSync(path));
});

t.test('replaces a stale socket', async (t) => {
  const path = join(temporaryFolder(t), 'api.sock');
  const script = `require('net').createServer().listen(${JSON.stringify(path)}, () => process.kill(process.pid, 'SIGKILL'))`;
  spawnSync(process.execPath, ['-e', script]);
  t.ok(lstatSync(path).isSocket(), 'the stale socket exists');
  const api = await open(path);
  t.teardown(() => api.close());
  t.equal((await call(path, 'GET', '/_ping')).status, 200);
});

t.test('refuses a socket in use', async (t) => {
  const path = join(temporaryFolder(t), 'api.sock');
  const first = await open(path);
  t.teardown(() => first.close());
  await t.rejects(open(path), {
    name: 'ApiError',
    code: 'API_SOCKET_TAKEN',
    message: `another agent or engine listens on ${path}: stop it, or choose another socket path`,
  });
  t.equal((await call(path, 'GET', '/_ping')).status, 200);
});

t.test('treats a listener that does not accept as alive', async (t) => {
  const path = join(temporaryFolder(t), 'api.sock');
  const mute = createServer(() => undefined);
  await new Promise<void>((resolve) => mute.listen(path, resolve));
  t.teardown(() => mute.close());
  await t.rejects(open(path), { code: 'API_SOCKET_TAKEN' });
});

t.test('explains why a path cannot be a socket', async (t) => {
  const folder = temporaryFolder(t);
  const file = join(folder, 'file');
  writeFileSync(file, 'precious');
  await t.rejects(open(file), { code: 'API_SOCKET_REFUSED', message: /not a socket; remove it/ });
  await t.rejects(open(join(file, 'x')), { code: 'API_SOCKET_REFUSED' });
  await t.rejects(open(`/${'x'.repeat(200)}`), { message: /longer than 107 bytes/ });
  if (process.getuid?.() !== 0) {
    chmodSync(folder, 0o500);
    await t.rejects(open(join(folder, 'api.sock')), { code: 'API_SOCKET_REFUSED' });
    chmodSync(folder, 0o700);
  }
});
