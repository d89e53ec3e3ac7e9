/** The TLS port of real managers' stores. Only the API behind it is a stand-in, which answers with the caller. */
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect, type TLSSocket } from 'node:tls';
import t, { type Test } from 'tap';
import { configureTls } from '../../src/agent/api/tcp-listeners.ts';
import type { ApiTls } from '../../src/agent/host/config.ts';
import { openTcp } from '../../src/api/io/tcp.ts';
import { errorMessage } from '../../src/base/error.ts';
import { silentLogger } from '../../src/base/logger.ts';
import type { Manager } from '../../src/control/index.ts';
import { readNodeCertificate } from '../../src/control/transport/certificates.ts';
import { ADMIN_RIGHTS, type IssuedCredential, type Role } from '../../src/model/access.ts';
import { temporaryFolder } from '../api/harness.ts';
import { MANAGER_WAIT, World } from '../control/manager/managers.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const HOUR_MS = 3_600_000;
const REFUSED = 'refused';

function runSwarm(managers: number, work: (world: World) => Promise<void>) {
  return World.run({ managers }, async (world) => {
    await world.settled();
    for (const host of world.hosts) await host.openSession();
    await work(world);
  });
}

const issue = (manager: Manager, role: Role, lifeMs = HOUR_MS) =>
  manager.createCredential({ ...ADMIN_RIGHTS, role, kind: 'certificate', name: role, lifeMs });
/** Issues a certificate that no credential lists. */
const issueUnlisted = (manager: Manager, name = 'old', use: 'client' | 'server' = 'client') =>
  manager.apiCertificate({ use, name, names: ['x'], addresses: [], lifeMs: HOUR_MS });

/** Resolves to `ROLE NAME`, the reason of a refusal, or `REFUSED` for a closed connection. */
function ask(socket: TLSSocket): Promise<string> {
  if (socket.destroyed) return Promise.resolve(REFUSED);
  return new Promise((resolve) => {
    socket.once('data', (data) => resolve(String(data))).once('close', () => resolve(REFUSED));
    socket.write('?');
  });
}

async function listen(
  t: Test,
  manager: Manager | undefined,
  files?: ApiTls['files'],
  local: object = { state: 'active' },
) {
  const address = { host: '127.0.0.1', port: 0 };
  const listener = await openTcp(
    (socket, caller) =>
      socket.on('data', () => {
        try {
          socket.write(`${caller().role} ${caller().name}`);
        } catch (error) {
          socket.write(errorMessage(error));
        }
      }),
    address,
    'tls',
    silentLogger,
  );
  let renewals = 0;
  const options = {
    config: { hostname: 'a' },
    node: {
      active: { manager },
      describe: () => local,
      onManager: (use: (one?: Manager) => void) => use(manager),
    },
    log: silentLogger,
    reloader: { handle: () => () => {} },
  };
  const stop = configureTls(options as never, files, {
    useTls: (material) => {
      listener.useTls(material);
      renewals++;
    },
  });
  t.teardown(() => listener.close().then(stop));
  await until('the port has a certificate', MANAGER_WAIT, () => renewals >= (files ? 1 : 2));
  const open = ({ certPem: cert, keyPem: key }: IssuedCredential, session?: Buffer) => {
    const shown = { cert, key, session, rejectUnauthorized: false };
    return connect({ ...address, port: listener.port, ...shown }).on('error', () => {});
  };
  return { open, ask: (made: IssuedCredential) => ask(open(made)) };
}

t.test('a certificate has its role on all managers, until it is revoked', async (t) => {
  await runSwarm(3, async (world) => {
    const { manager } = world;
    const ports = await Promise.all(world.hosts.map((host) => listen(t, host.manager)));
    for (const role of ['viewer', 'admin'] as const) {
      const [made, twin] = [await issue(manager, role), await issue(manager, role)];
      const sockets = ports.map(({ open }) => open(made));
      const sessions = await Promise.all(sockets.map((one) => once(one, 'session')));
      for (const socket of sockets) t.equal(await ask(socket), `${role} ${role}`);
      await manager.revokeCredential(made.id ?? '');
      await until('the connections are closed', MANAGER_WAIT, () =>
        sockets.every((one) => one.destroyed),
      );
      for (const [at, port] of ports.entries()) {
        const resumed = port.open(made, sessions[at]?.[0]);
        t.match(await ask(resumed), /is revoked/);
        t.ok(resumed.isSessionReused());
        t.equal(await port.ask(twin), `${role} ${role}`, 'another one of that name');
      }
    }

    const [viewer, admin] = [await issue(manager, 'viewer'), await issue(manager, 'admin')];
    const [port] = ports;
    const [watching, managing] = [port!.open(viewer), port!.open(admin)];
    await Promise.all([ask(watching), ask(managing)]);
    for (const host of world.hosts.slice(1)) await host.close();
    await until(
      'a manager without a quorum drops the viewer',
      { ...MANAGER_WAIT, timeoutMs: 30_000 },
      () => watching.destroyed,
    );
    t.match(await port!.ask(viewer), /only a manager with a quorum/);
    t.equal(await ask(managing), 'admin admin');
    t.equal(await port!.ask(admin), 'admin admin', 'an admin can still recover the swarm');
  });
});

t.test('names stay text, and certificates end with their time and their CA', async (t) => {
  await runSwarm(1, async (world) => {
    const { manager } = world;
    const port = await listen(t, manager);
    const name = 'a, b+c\nOU=swarm-client\\0A "é" $(x)';
    t.equal(await port.ask(await issueUnlisted(manager, name)), `admin ${name}`);
    t.equal(await port.ask(await issueUnlisted(manager, name, 'server')), REFUSED);
    const node = manager.group.identity;
    const viewer = await issue(manager, 'viewer');
    t.ok(readNodeCertificate(new X509Certificate(node.certPem), node.caPem));
    t.notOk(readNodeCertificate(new X509Certificate(viewer.certPem ?? ''), node.caPem));

    const brief = port.open(await issue(manager, 'viewer', 4_000));
    t.equal(await ask(brief), 'viewer viewer');
    await until('it has expired', { ...MANAGER_WAIT, timeoutMs: 30_000 }, () => brief.destroyed);

    const before = [viewer, await issue(manager, 'admin'), await issueUnlisted(manager)];
    const sockets = before.map((made) => port.open(made));
    // The rotation waits for this node, which has no session.
    const { identity } = await world.join(manager.cluster().joinTokens.worker).within(30_000);
    const { version, spec } = manager.cluster();
    await manager.updateCluster(version, spec, { rootCa: true });
    const during = await issue(manager, 'viewer');
    await until(
      'both CAs count',
      MANAGER_WAIT,
      async () => (await port.ask(during)) === 'viewer viewer',
    );
    t.equal(await port.ask(viewer), 'viewer viewer');
    t.strictSame(await Promise.all(sockets.map(ask)), [
      'viewer viewer',
      'admin admin',
      'admin old',
    ]);
    await manager.removeNode(identity.nodeId, true);
    await until('the old ones are closed', { ...MANAGER_WAIT, timeoutMs: 30_000 }, () =>
      sockets.every((one) => one.destroyed),
    );
    for (const made of before) t.match(await port.ask(made), /^refused$|revoked|replaced/);
    t.equal(await port.ask(during), 'viewer viewer');
    t.match(manager.credentials(), { length: 1, 0: { id: during.id } });
  });
});

t.test(
  "--tls-ca with the swarm's CA takes no restricted certificate for an admin's",
  { skip: skipUnless('openssl') },
  async (t) => {
    await runSwarm(1, async (world) => {
      const { manager } = world;
      const folder = temporaryFolder(t);
      const [cert = '', key = '', ca = ''] = ['cert', 'key', 'ca'].map((name) =>
        join(folder, name),
      );
      const own = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a,b';
      execFileSync('openssl', [...own.split(' '), '-out', cert, '-keyout', key], { stdio: 'pipe' });
      const foreign = { certPem: readFileSync(cert, 'utf8'), keyPem: readFileSync(key, 'utf8') };
      const [viewer, admin] = [await issue(manager, 'viewer'), await issue(manager, 'admin')];
      writeFileSync(ca, admin.caPem + foreign.certPem);
      const onManager = await listen(t, manager, { cert, key, ca });
      for (const port of [onManager, await listen(t, undefined, { cert, key, ca })]) {
        t.equal(await port.ask(foreign), 'admin a,b');
        t.equal(await port.ask(admin), 'admin admin');
        t.equal(await port.ask(viewer), REFUSED);
      }
      await manager.revokeCredential(admin.id ?? '');
      t.match(await onManager.ask(admin), /is revoked/);
      const old = await issueUnlisted(manager);
      for (const local of [
        { state: 'pending', isManagerStarting: true },
        { state: 'locked' },
        { state: 'error' },
      ]) {
        const port = await listen(t, undefined, { cert, key, ca }, local);
        t.match(
          await port.ask(admin),
          /^only a manager .* plain ssh login or the node's socket/,
          local.state,
        );
        t.equal(await port.ask(old), 'admin old');
        t.equal(await port.ask(foreign), 'admin a,b');
      }
    });
  },
);
