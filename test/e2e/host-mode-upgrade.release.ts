// @covers src/agent/network src/dataplane/services
import { join } from 'node:path';
import t from 'tap';
import { buildReleased, hasReleasedSource } from '../chaos/released.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { connectIn } from './support/flow-clients.ts';
import {
  addClient,
  createHostService,
  LOOPBACK,
  PRESERVED,
  TIMEOUT_MS,
} from './support/host-mode.ts';
import { TestLab } from './support/lab.ts';

const skip =
  skipUnless('lab', 'nft', 'python3', 'c++') ||
  (!hasReleasedSource('0.7') && 'needs the git history');
const SERVICES = [
  { port: 8001, after: PRESERVED },
  { port: 8002, after: PRESERVED, network: 'mesh' },
  { port: 8003, after: PRESERVED, hasIngressPort: true },
  { port: 8004, after: LOOPBACK, bind: '127.0.0.1' },
];

t.test(
  'tasks of 0.7 keep serving, and begin to see their clients',
  { skip, timeout: 600_000 },
  async (t) => {
    const command = [process.execPath, join(buildReleased('0.7'), 'dist/main.js')];
    const lab = await TestLab.up(t, { nodes: 1, ipv6: true, command });
    await lab.createNetwork('mesh');
    for (const service of SERVICES) await createHostService(lab, `s${service.port}`, service);
    const client = await addClient(t, lab);
    for (const { port } of SERVICES) await client.untilSeen('node1', port);
    t.strictSame(await client.seenAt('node1', 8001), LOOPBACK);
    const connect = (port: number) => connectIn(t, client.path, lab.address('node1'), port);
    const open = await Promise.all(SERVICES.map(({ port }) => connect(port)));

    const replaced = lab.lab.replaceAgent('node1');
    const failures: string[] = [];
    await until(
      'new connections have their final source',
      { timeoutMs: TIMEOUT_MS, pollMs: 100 },
      async () => {
        const checks = SERVICES.map(async ({ port, after }) => {
          const connection = await connect(port).catch(
            (error) => void failures.push(`${port}: ${error}`),
          );
          connection?.socket.destroy();
          return connection?.address === after[0];
        });
        return (await Promise.all(checks)).every(Boolean);
      },
    );
    await replaced;
    t.strictSame(failures, []);
    for (const { port, after } of SERVICES) t.strictSame(await client.seenAt('node1', port), after);
    for (const connection of open) t.ok(await connection.echoes(), 'the task was not replaced');
  },
);
