import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { connectIn, datagramsIn } from './support/flow-clients.ts';
import {
  addClient,
  createHostService,
  LOOPBACK,
  PRESERVED,
  STAND_IN,
  seenLocally,
  TIMEOUT_MS,
} from './support/host-mode.ts';
import { TestLab } from './support/lab.ts';

const skip =
  skipUnless('lab', 'nft', 'python3', 'c++') ||
  (!hasReleasedSource('0.9') && 'needs the git history');
const SERVICES = {
  alone: { port: 8001 },
  bound: { port: 8002, bind: 'own', network: 'mesh' },
  snat: { port: 8003, labels: { 'shoal.client-address': 'snat' } },
  loopback: { port: 8004, bind: '127.0.0.1' },
};

t.test(
  'running tasks keep serving, and no longer take other machines for local clients',
  { skip, timeout: 600_000 },
  async (t) => {
    const command = [process.execPath, join(buildReleased('0.9'), 'dist/main.js')];
    const lab = await TestLab.up(t, { nodes: 1, ipv6: true, command });
    await lab.createNetwork('mesh');
    for (const [name, service] of Object.entries(SERVICES))
      await createHostService(lab, name, service);
    const client = await addClient(t, lab);
    for (const { port } of Object.values(SERVICES)) await client.untilSeen('node1', port);
    const { alone, bound, snat, loopback } = SERVICES;
    t.strictSame(await client.seenAt('node1', loopback.port), LOOPBACK);
    const host = lab.address('node1');
    const connect = ({ port }: { port: number }) => connectIn(t, client.path, host, port);
    const open = await Promise.all([alone, bound, snat].map(connect));
    const flow = await datagramsIn(t, client.path, host);
    for (const { port } of [bound, snat, loopback]) await flow.ask(host, port, 'x');

    let isReplaced = false;
    const replaced = lab.lab.replaceAgent('node1').finally(() => {
      isReplaced = true;
    });
    const failures: string[] = [];
    const tryToConnect = (service: { port: number }) =>
      connect(service).then(
        ({ socket }) => void socket.destroy(),
        (error) => void failures.push(`${service.port}: ${error}`),
      );
    await until(
      'the data process is replaced',
      { timeoutMs: TIMEOUT_MS, pollMs: 100 },
      async () => {
        await Promise.all([alone, bound, snat].map(tryToConnect));
        return isReplaced && (await connect(bound)).address === STAND_IN[0];
      },
    );
    await replaced;
    t.strictSame(failures, []);
    await client.untilSeen('node1', bound.port, STAND_IN);
    t.strictSame(await client.seenAt('node1', alone.port), PRESERVED);
    for (const seen of await client.seenAt('node1', snat.port)) t.match(seen, /^10\.0\.0\./);
    t.strictSame(await client.reachedAt('node1', loopback.port), []);
    t.equal(await seenLocally(lab, 'node1', loopback.port), '127.0.0.1');
    t.equal((await flow.ask(host, bound.port, 'x')).address, STAND_IN[0], 'an open UDP flow');
    t.match((await flow.ask(host, snat.port, 'x')).address, /^10\.0\.0\./);
    await t.rejects(flow.ask(host, loopback.port, 'x', 2000));
    for (const connection of open) t.ok(await connection.echoes(), 'the task was not replaced');
  },
);
