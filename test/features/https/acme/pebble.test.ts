/** Real managers order from a real pebble. An HTTP server of the test answers the challenges as the proxy does. */

import { createPrivateKey, randomBytes, randomInt, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { reportExposure } from '../../../../src/features/exposure/report.ts';
import { AcmeClient } from '../../../../src/features/https/acme/io/client.ts';
import { HttpsManager } from '../../../../src/features/https/manager.ts';
import type { Labels } from '../../../../src/model/swarm-model.ts';
import { World } from '../../../control/manager/managers.ts';
import { serviceSpec } from '../../../control/store/core/commands.ts';
import { networkSpec } from '../../../control/support.ts';
import { CURRENT_PEBBLE, Pebble, type PebbleOptions } from '../../../support/pebble.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until, type Wait } from '../../../support/until.ts';

const skip = skipUnless('acme');
const ACME_WAIT: Wait = { timeoutMs: 40_000, pollMs: 10 };
const newLoopback = () => `127.${randomInt(1, 255)}.${randomInt(256)}.${randomInt(1, 255)}`;

class Bed {
  readonly address = newLoopback();
  world!: World;
  proxy!: Awaited<ReturnType<World['worker']>>;
  port = 0;
  /** While this is a list, it collects the issuer's requests instead of answering them. */
  held: (() => void)[] | undefined;
  #networkId = '';

  async listen(t: Test): Promise<void> {
    const answer = (url: string, response: ServerResponse) =>
      response.end(
        `${url.split('/').at(-1)}.${this.proxy.session.assignments()?.cluster.acmeThumbprint}`,
      );
    const server = createServer(({ url = '', headers }, response) => {
      if (this.held && /pebble/i.test(headers['user-agent'] ?? ''))
        this.held.push(() => answer(url, response));
      else answer(url, response);
    });
    await once(server.listen(0, this.address), 'listening');
    t.teardown(() => void server.close().closeAllConnections());
    this.port = (server.address() as AddressInfo).port;
  }

  startPebble(t: Test, options: Partial<PebbleOptions> = {}): Promise<Pebble> {
    return Pebble.start(t, { address: newLoopback(), httpPort: this.port, ...options });
  }

  run(managers: number, labels: Labels, work: (world: World) => Promise<void>): Promise<void> {
    const spec = { labels: { 'shoal.http.image': 'none', ...labels } };
    return World.run({ managers, spec, httpPort: this.port }, async (world) => {
      this.world = world;
      this.proxy = await world.worker();
      const { session, identity } = this.proxy;
      this.#networkId = (await world.manager.createNetwork(networkSpec('net'))).id;
      const task = {
        container: { image: 'host' },
        networks: [{ target: this.#networkId as never }],
        placement: { constraints: [`node.id==${identity.nodeId}`] },
      };
      await world.manager.createService(
        serviceSpec('proxy', { labels: { 'shoal.http.proxy': 'true' }, task }),
        {},
      );
      await until(
        'the task is assigned',
        ACME_WAIT,
        () => session.assignments()?.tasks.length === 1,
      );
      const status = { state: 'running', atMs: Date.now(), message: '' } as const;
      session.reportTasks(
        session.assignments()?.tasks.map(({ id }) => ({ taskId: id, status })) ?? [],
      );
      await work(world);
    });
  }

  get manager() {
    return this.world.leader.manager;
  }

  async deploy(hosts: string): Promise<string> {
    const task = { container: { image: 'host' }, networks: [{ target: this.#networkId as never }] };
    const mode = { kind: 'replicated', replicas: 0 } as const;
    const spec = serviceSpec('web', { labels: { 'shoal.http.host': hosts }, task, mode });
    return (await this.manager.createService(spec, {})).id;
  }

  async setLabels(labels: Labels): Promise<void> {
    const { version, spec } = this.manager.cluster();
    await this.manager.updateCluster(version, { ...spec, labels: { ...spec.labels, ...labels } });
  }

  status(name: string) {
    return this.manager
      .feature(HttpsManager)
      .certificates.list()
      .find((one) => one.name === name);
  }

  assigned(name: string) {
    return this.proxy.session.assignments()?.certificates.get(name);
  }

  async untilNew(name: string, before = this.assigned(name)) {
    await until(
      `${name} has a new certificate`,
      ACME_WAIT,
      () => (this.assigned(name) ?? before)?.chainPem !== before?.chainPem,
    );
    return this.assigned(name) ?? { id: name, chainPem: '', keyPem: '' };
  }
}

function isSignedBy(chainPem: string, pebble: Pebble): boolean {
  const chain = [...chainPem.split(/(?=-----BEGIN)/), readFileSync(pebble.rootFile)].map(
    (pem) => new X509Certificate(pem),
  );
  return chain.every((one, index) => one.verify((chain[index + 1] ?? one).publicKey));
}

t.test(
  'a new leader resumes the order, and only the node of the proxy gets the key',
  { skip },
  async (t) => {
    const bed = new Bed();
    await bed.listen(t);
    const pebble = await bed.startPebble(t);
    const name = `${'long'.repeat(15)}.shop.test`;
    await pebble.setAddresses(name, [bed.address]);
    await bed.run(3, { ...pebble.labels, 'shoal.acme.email': 'ops@shop.test' }, async (world) => {
      const other = await world.worker();
      bed.held = [];
      const id = await bed.deploy(name);
      await until('pebble validates', ACME_WAIT, () => bed.held?.length !== 0);
      await world.leader.closeManager();
      for (const answer of bed.held.splice(0)) answer();
      bed.held = undefined;
      const { chainPem, keyPem } = await bed.untilNew(name);
      const leaf = new X509Certificate(chainPem);
      t.ok(
        leaf.checkHost(name) &&
          leaf.checkPrivateKey(createPrivateKey(keyPem)) &&
          isSignedBy(chainPem, pebble),
      );
      t.equal(other.session.assignments()?.certificates.size, 0);

      await bed.manager.removeService(id);
      await until('the service is gone', ACME_WAIT, () => bed.status(name) === undefined);
      await bed.deploy(name);
      t.equal(bed.status(name)?.isDue, false);
      t.match(pebble.count(), { accounts: 1, orders: 1, certificates: 1 });

      const { session, identity, dataDir } = bed.proxy;
      await session.close();
      const secret = keyPem.split('\n')[1] ?? '';
      const { manager } = bed;
      const visible = [
        world.lines,
        manager.feature(HttpsManager).certificates.list(),
        manager.history(),
        manager.secrets(),
      ];
      t.notMatch(JSON.stringify(visible) + readFileSync(join(dataDir, 'assignments.json')), secret);
      const snapshot = Buffer.concat([...manager.group.replica.store.capture()]).toString();
      t.ok(snapshot.includes(secret), 'a backup has the key');

      await manager.removeService(
        manager.services().find(({ spec }) => spec.name === 'proxy')?.id ?? '',
      );
      const restarted = await world.session(identity, dataDir);
      t.equal(
        restarted.assignments()?.certificates.get(name)?.keyPem,
        keyPem,
        'the node has saved it',
      );
      await until(
        'the node has dropped the key',
        ACME_WAIT,
        () => restarted.assignments()?.certificates.size === 0,
      );
    });
  },
);

t.test(
  'settings, refusals, a renewal on request and in time, and another issuer',
  { skip },
  async (t) => {
    const bed = new Bed();
    await bed.listen(t);
    const key = randomBytes(32).toString('base64url');
    const [staging, production] = await Promise.all([
      bed.startPebble(t, { bindings: { 'kid-1': key }, blockedNames: ['blocked.test'] }),
      bed.startPebble(t, { lifetimeSeconds: 8 }),
    ]);
    await Promise.all([
      ...[staging, production].map((pebble) => pebble.setAddresses('shop.test', [bed.address])),
      staging.setAddresses('blocked.test', [bed.address]),
    ]);
    await bed.run(1, {}, async () => {
      const fails = async (name: string, reason: RegExp) => {
        await until(`${name} fails with ${reason}`, ACME_WAIT, () =>
          reason.test(bed.status(name)?.failure?.reason ?? ''),
        );
        t.pass(bed.status(name)?.failure?.reason ?? '');
      };
      await bed.deploy('shop.test,blocked.test,missing.test');
      await fails('shop.test', /no issuer/);
      await t.rejects(
        bed.manager.feature(HttpsManager).certificates.request('shop.test'),
        /no issuer/,
      );
      await bed.setLabels({ 'shoal.acme.directory': staging.directory });
      await fails('shop.test', /self.signed certificate/);
      await bed.setLabels(staging.labels);
      await fails('shop.test', /^externalAccountRequired/);
      await bed.setLabels({ 'shoal.acme.eab': 'eab' });
      await fails('shop.test', /does not exist/);
      await bed.manager.createSecret({ name: 'eab', labels: {} }, btoa(`kid-1:${key}\r\n`));
      const first = await bed.untilNew('shop.test');
      await fails('blocked.test', /^rejectedIdentifier/);
      t.equal(bed.status('missing.test')?.unreached?.verdict, 'unresolved');
      t.equal(staging.count().orders, 1);
      await bed.manager.feature(HttpsManager).certificates.request('missing.test');
      await fails('missing.test', /^(dns|connection).*missing\.test/);

      await bed.setLabels({ 'shoal.acme.email': 'ops@shop.test' });
      await bed.manager.feature(HttpsManager).certificates.request('shop.test');
      const renewed = await bed.untilNew('shop.test', first);
      t.not(renewed.keyPem, first.keyPem);
      t.match(staging.count(), { accounts: 1, certificates: 2 });
      const thumbprint = () => bed.proxy.session.assignments()?.cluster.acmeThumbprint;
      const before = thumbprint();
      await bed.manager.feature(HttpsManager).certificates.rotate();
      const second = await bed.untilNew('shop.test', renewed);
      t.not(thumbprint(), before);
      t.match(staging.count(), { accounts: 2, certificates: 3 });

      const { version, spec } = bed.manager.cluster();
      await bed.manager.updateCluster(version, {
        ...spec,
        labels: { 'shoal.http.image': 'none', ...production.labels },
      });
      const third = await bed.untilNew('shop.test', second);
      t.ok(isSignedBy(third.chainPem, production));
      const fourth = await bed.untilNew('shop.test', third);
      const startOf = ({ chainPem }: typeof third) =>
        Date.parse(new X509Certificate(chainPem).validFrom);
      t.ok(startOf(fourth) - startOf(third) >= 5_000, 'the renewal waits for its time');
    });
  },
);

t.test(
  'a profile is ordered, and a certificate that the issuer has revoked is replaced',
  { skip: skipUnless('acme', join(CURRENT_PEBBLE, 'pebble')) },
  async (t) => {
    const bed = new Bed();
    await bed.listen(t);
    const DAY_SECONDS = 86_400;
    const profiles = { long: 90 * DAY_SECONDS, short: 6 * DAY_SECONDS };
    const pebble = await bed.startPebble(t, { profiles });
    await pebble.setAddresses('shop.test', [bed.address]);
    await bed.run(1, { ...pebble.labels, 'shoal.acme.profile': 'typo' }, async () => {
      const certificates = bed.manager.feature(HttpsManager).certificates;
      const issued = () => certificates.view().rows.get('shop.test')?.issued;
      const daysOf = ({ chainPem }: { chainPem: string }) => {
        const { validFromDate, validToDate } = new X509Certificate(chainPem);
        return Math.round((+validToDate - +validFromDate) / 1000 / DAY_SECONDS);
      };
      await bed.deploy('shop.test');
      const { reason } = await until('it fails', ACME_WAIT, () => bed.status('shop.test')?.failure);
      t.equal(reason, 'invalidProfile: the issuer has no profile typo, only long, short');

      await bed.setLabels({ 'shoal.acme.profile': 'short' });
      const short = await bed.untilNew('shop.test');
      t.equal(createPrivateKey(short.keyPem).asymmetricKeyDetails?.namedCurve, 'secp384r1');
      await bed.setLabels({ 'shoal.acme.profile': 'long' });
      const long = await bed.untilNew('shop.test', short);
      t.strictSame([short, long].map(daysOf), [6, 90]);
      const revoked = await until(
        'the window is stored',
        ACME_WAIT,
        () => issued()?.renewalWindow && issued(),
      );
      t.equal(bed.status('shop.test')?.isDue, false);

      const client = new AcmeClient(certificates.view().settings, new AbortController().signal);
      await client.connect(() => {});
      await client.revoke(revoked);
      // After a change of its settings the leader asks immediately, instead of in six hours.
      await bed.setLabels({ 'shoal.acme.email': 'ops@shop.test' });
      const third = await bed.untilNew('shop.test', long);
      t.equal(
        pebble.output().split('ARI: order').length - 1,
        2,
        'each order names its predecessor',
      );

      // The issuer refuses to replace a certificate of another account.
      await certificates.rotate();
      await bed.untilNew('shop.test', third);
      t.match(pebble.count(), { accounts: 2, certificates: 4 });
    });
  },
);

t.test('rotations deactivate the old account, also under a later leader', { skip }, async (t) => {
  const bed = new Bed();
  await bed.listen(t);
  const pebble = await bed.startPebble(t);
  await pebble.setAddresses('shop.test', [bed.address]);
  await bed.run(3, pebble.labels, async (world) => {
    const certificates = () => bed.manager.feature(HttpsManager).certificates;
    await bed.deploy('shop.test');
    const first = await bed.untilNew('shop.test');
    const { account, settings } = certificates().view();
    const [held] = account?.held ?? [];
    if (account === undefined || held === undefined) throw new Error('the swarm has no account');
    const client = new AcmeClient(settings, new AbortController().signal);
    await client.connect(() => {});
    await client.updateContact(account);

    // Without its root the leader cannot talk to the issuer.
    const { version, spec } = bed.manager.cluster();
    const { 'shoal.acme.root': _, ...labels } = spec.labels;
    await bed.manager.updateCluster(version, { ...spec, labels });
    await certificates().rotate();
    const { pending } = await certificates().rotate();
    t.match(pending, { length: 1, 0: { issuer: pebble.directory, isInUse: true } });
    await until('the failure is stored', ACME_WAIT, () =>
      /self.signed/.test(certificates().pendingDeactivations()[0]?.reason ?? ''),
    );
    await world.leader.closeManager();
    await world.settled();
    await bed.setLabels(pebble.labels);
    await until(
      'the issuer confirms',
      ACME_WAIT,
      () => certificates().pendingDeactivations().length === 0,
    );
    await t.rejects(client.placeOrder(account, 'shop.test'), /^unauthorized.*deactivated/);
    await t.resolves(client.deactivate(held), 'a repetition counts as confirmed');
    await bed.untilNew('shop.test', first);
    t.notMatch(JSON.stringify(certificates().view().account), JSON.stringify(account.keyPem));
  });
});

t.test(
  'replaced and unused certificates are revoked, and served ones never',
  { skip },
  async (t) => {
    const bed = new Bed();
    await bed.listen(t);
    const pebble = await bed.startPebble(t);
    const name = 'shop.test';
    await pebble.setAddresses(name, [bed.address]);
    await bed.run(1, pebble.labels, async (world) => {
      const { certificates } = bed.manager.feature(HttpsManager);
      const held = (id = bed.proxy.identity.nodeId) =>
        reportExposure(bed.manager, id)[0]
          ?.items.map((one) => `${one.kind} ${one.state}`)
          .sort();
      const other = await world.worker();
      const id = await bed.deploy(name);
      const first = await bed.untilNew(name);
      t.strictSame(held(), ['certificate current']);
      t.strictSame(held(other.identity.nodeId), []);
      t.strictSame(await certificates.revoke([]), [{ name, revoked: 0 }]);
      await t.rejects(certificates.revoke(['other.test']), /no certificate for other.test/);

      pebble.signal('SIGSTOP');
      await certificates.request(name);
      t.match(await certificates.revoke([]), [{ revoked: 0, error: /not been issued yet/ }]);
      pebble.signal('SIGCONT');
      const second = await bed.untilNew(name, first);
      await certificates.rotate();
      const third = await bed.untilNew(name, second);
      t.strictSame(held(), ['certificate current', 'certificate unserved']);

      // Without its root the manager cannot talk to the issuer.
      const { version, spec } = bed.manager.cluster();
      const { 'shoal.acme.root': _, ...labels } = spec.labels;
      await bed.manager.updateCluster(version, { ...spec, labels });
      t.match(await certificates.revoke([name]), [{ revoked: 0, error: /self.signed/ }]);
      await bed.setLabels(pebble.labels);

      // The response to an earlier attempt was lost.
      const { settings, rows } = certificates.view();
      const client = new AcmeClient(settings, new AbortController().signal);
      await client.connect(() => {});
      await client.revoke(rows.get(name)!.replaced![0]!);
      t.strictSame(await certificates.revoke([name]), [{ name, revoked: 2 }]);
      for (const { chainPem } of [first, second])
        t.has(await pebble.readStatus(chainPem), { Status: 'Revoked', Reason: 1 });
      t.has(await pebble.readStatus(third.chainPem), { Status: 'Valid' });
      t.strictSame(held(), ['certificate current']);

      await bed.manager.removeService(id);
      await until('the service is gone', ACME_WAIT, () => bed.status(name) === undefined);
      t.strictSame(await certificates.revoke([]), [{ name, revoked: 1 }]);
      t.strictSame(held(), []);
      await bed.deploy(name);
      t.has(await pebble.readStatus((await bed.untilNew(name, third)).chainPem), {
        Status: 'Valid',
      });
    });
  },
);
