import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { resolveAddresses } from '../../../src/agent/host/addresses.ts';
import { parseConfig } from '../../../src/agent/host/config.ts';
import { lockDataDir } from '../../../src/agent/host/data-dir.ts';
import { findListenProblems } from '../../../src/agent/host/listen-check.ts';
import { STATE_FILE, StateFile } from '../../../src/agent/host/state-file.ts';
import { scratch } from '../../cli/shoal.ts';

async function makeHost(t: Test) {
  const dir = scratch(t);
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const check = async (keys: Record<string, unknown>) =>
    (
      await findListenProblems(parseConfig({ 'data-dir': dir, 'metrics-address': 'none' }, keys))
    ).join();
  return { dir, check, port: (server.address() as AddressInfo).port };
}

t.test('a port is taken unless the running agent has it', async (t) => {
  const { dir, check, port } = await makeHost(t);
  const cases = [
    ...['metrics', 'tcp', 'tls', 'classic'].map((name) => ({ [`${name}-address`]: `:${port}` })),
    { 'pull-proxy-port': port, 'transfer-bytes-per-second': 1e6 },
  ];
  for (const keys of cases) t.match(await check(keys), `in use by process ${process.pid} `);
  t.equal(await check({ 'tls-address': `127.0.0.2:${port}` }), '', 'another address');
  lockDataDir(dir);
  for (const keys of cases) t.equal(await check(keys), '');
  t.match(
    await check({ 'metrics-address': `0.0.0.0:${port}`, 'tls-address': `:${port}` }),
    'in use by metrics-address',
  );
});

t.test("another program has the agent's port on another address", async (t) => {
  const { dir, check, port } = await makeHost(t);
  lockDataDir(dir);
  const other = spawn(process.execPath, [
    '-e',
    `net.createServer().listen(${port}, '127.0.0.2', console.log)`,
  ]);
  t.teardown(() => other.kill());
  await once(other.stdout, 'data');
  t.equal(await check({ 'metrics-address': `127.0.0.1:${port}` }), '');
  for (const host of ['127.0.0.2', '0.0.0.0'])
    t.match(await check({ 'metrics-address': `${host}:${port}` }), `process ${other.pid} `);
});

t.test('the gossip port counts only in a swarm', async (t) => {
  const { dir, check, port } = await makeHost(t);
  const udp = createSocket('udp4').bind(0, '127.0.0.1');
  t.teardown(() => udp.close());
  await once(udp, 'listening');
  t.equal(await check({ 'gossip-port': port }), '');
  const addresses = resolveAddresses(
    { listenAddress: '127.0.0.1', advertiseAddress: '', dataPathAddress: '' },
    [],
  );
  new StateFile(join(dir, STATE_FILE)).setSwarm({
    ...addresses,
    managers: [addresses.advertise],
    manager: false,
  });
  for (const taken of [port, udp.address().port])
    t.match(await check({ 'gossip-port': taken }), /^gossip-port .* is in use/);
});
