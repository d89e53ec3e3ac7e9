/** Which rows of sites a node gets, and that their number does not depend on the number of sites. */
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { duplexPair } from 'node:stream';
import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { ASSIGNMENTS_NAME, type Session } from '../../../src/control/dispatch/index.ts';
import type { ManagerMessage } from '../../../src/control/dispatch/wire/messages.ts';
import { GrantIssuer } from '../../../src/control/manager/grant-issuer.ts';
import type { CommandBody } from '../../../src/control/store/core/command.ts';
import { Channel } from '../../../src/control/transport/channel.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import { constraintOfSite } from '../../../src/model/sites.ts';
import type {
  NetworkSpec,
  NodeId,
  NodeSpec,
  ServiceId,
  TaskId,
} from '../../../src/model/swarm-model.ts';
import { until } from '../../support/until.ts';
import { serviceSpec } from '../store/core/commands.ts';
import {
  createService,
  INGRESS,
  portOf,
  publishing,
  SeededStore,
} from '../store/core/seeded-store.ts';
import { attachmentId, networkId, networkSpec, node, nodeId, REGISTRATION } from '../support.ts';
import { Cluster, DISPATCH_WAIT, HOST, type Log } from './cluster-support.ts';

const SELF = nodeId('a');
const serviceId = (name: string) => name.padStart(25, '0') as ServiceId;
const labelsOf = (site?: string) => (site === undefined ? {} : { 'shoal.site': `site=${site}` });

function specAt(site: string | undefined, networks: readonly string[]): Partial<ServiceSpec> {
  const constraints = site === undefined ? [] : [constraintOfSite({ key: 'site', value: site })];
  const task = {
    container: { image: 'host' },
    placement: { constraints },
    networks: networks.map((target) => ({ target: target as never })),
  };
  return { labels: labelsOf(site), task };
}

function addNetwork(log: Log, name: string, site?: string, more: Partial<NetworkSpec> = {}): void {
  const spec = networkSpec(name, { labels: labelsOf(site), attachable: false, ...more });
  log.commit({ kind: 'network_create', id: networkId(name), spec });
}

function putService(log: Log, name: string, site: string | undefined, ...networks: string[]): void {
  const [id, spec] = [serviceId(name), serviceSpec(name, specAt(site, networks.map(networkId)))];
  const { version } = log.state.row('service', id) ?? {};
  if (version === undefined) log.commit({ kind: 'service_create', id, spec });
  else log.commit({ kind: 'service_update', id, version, spec, authFrom: 'spec' });
}

function changeNode(log: Log, more: Partial<NodeSpec>): void {
  const { version, spec } = log.state.row('node', SELF) ?? { ...node(SELF), version: 0 };
  log.commit({ kind: 'node_update', nodeId: SELF, version, spec: { ...spec, ...more } });
}

function namesOf({ tables }: Session): string[] {
  const networks = [...(tables?.networks.values() ?? [])].map(({ spec }) => spec.name);
  return [...networks, ...[...(tables?.services.values() ?? [])].map(({ name }) => name)].sort();
}

/** Renames the node, which comes after all earlier changes in its assignments. */
async function settle(log: Log, session: Session): Promise<void> {
  const { description } = node(SELF);
  const hostname = `h${String(log.length).padStart(4, '0')}`;
  await until('connected', DISPATCH_WAIT, () => session.connected);
  // An untrusted node needs this approval.
  const { labels } = log.state.row('node', SELF)!.spec;
  changeNode(log, { labels: { ...labels, 'shoal.hostname': hostname } });
  const observation = { description: { ...description, hostname } };
  log.commit({ kind: 'node_observe', nodeId: SELF, observation });
  await until(
    'settled',
    DISPATCH_WAIT,
    () => session.tables?.nodes.get(SELF)?.hostname === hostname,
  );
}

const inBerlin = (work: (cluster: Cluster) => Promise<void>) =>
  Cluster.run(1, async (cluster) => {
    cluster.join(SELF);
    changeNode(cluster.log, { labels: { site: 'Berlin' } });
    await work(cluster);
  });

t.test("a node gets its own site's rows, and the services on its networks", (t) =>
  inBerlin(async (cluster) => {
    const { log } = cluster;
    const session = await cluster.agent(SELF);
    addNetwork(log, 'shared', undefined, { attachable: true });
    addNetwork(log, 'open', 'paris', { attachable: true });
    putService(log, 'central', undefined);
    for (const site of ['berlin', 'paris']) {
      addNetwork(log, `${site}net`, site);
      putService(log, `${site}web`, site, `${site}net`);
      putService(log, `${site}sync`, site, `${site}net`, 'shared');
    }
    const expect = async (what: string, ...names: string[]) => {
      await settle(log, session);
      t.strictSame(namesOf(session), ['central', 'open', 'shared', ...names].sort(), what);
    };
    const [berlin = [], paris = []] = ['berlin', 'paris'].map((site) =>
      ['net', 'sync', 'web'].map((name) => site + name),
    );
    await expect('at its site', ...berlin);
    const request = { key: 'k', network: 'shared', addresses: [], name: 'n', aliases: [] };
    log.commit({ kind: 'attachment_create', id: attachmentId(1), nodeId: SELF, request });
    await expect('on a shared network', ...berlin, 'parissync');
    log.commit({ kind: 'attachment_remove', id: attachmentId(1) });
    changeNode(log, { labels: {} });
    await expect('at no site');
    changeNode(log, { role: 'manager' });
    await expect('as a manager', ...berlin, ...paris);
    changeNode(log, { role: 'worker' });
    const status = { state: 'assigned', atMs: 1, message: '' } as const;
    const { id, specVersion } = log.state.row('service', serviceId('berlinweb'))!;
    const task = { id: 't'.repeat(25) as TaskId, serviceId: id, specVersion, slot: 1, status };
    log.commit({ kind: 'task_create', task: { ...task, nodeId: SELF, desiredState: 'running' } });
    changeNode(log, { labels: { site: 'paris' } });
    await expect('moved, with a task of its former site', ...berlin, ...paris);
  }),
);

t.test('other sites cost a node no stored byte and no message', (t) =>
  inBerlin(async (cluster) => {
    const { log } = cluster;
    const dataDir = t.testdir();
    const session = await cluster.agent(SELF, { dataDir });
    const deploy = (site: string) => {
      addNetwork(log, `${site}net`, site);
      for (let n = 0; n < 5; n++) putService(log, `${site}x${n}`, site, `${site}net`);
    };
    const measure = async () => {
      await settle(log, session);
      await session.saved();
      return (await stat(join(dataDir, ASSIGNMENTS_NAME))).size;
    };
    deploy('berlin');
    const before = await measure();
    let messages = 0;
    session.onChange(() => messages++);
    for (let n = 0; n < 30; n++) deploy(`s${n}`);
    const after = await measure();
    t.ok(after - before < 8, `${before} and ${after} bytes, with longer version numbers`);
    t.equal(messages, 1, "that of the node's new name");
  }),
);

t.test('a node has the right rows after any changes, whether it was connected or not', (t) =>
  inBerlin(async (cluster) => {
    const { log } = cluster;
    const prng = new Prng(1);
    const pickSite = () => ['berlin', 'paris', undefined][prng.nextBelow(3)];
    const sites = new Map<string, string | undefined>();
    let own: string | undefined = 'berlin';
    let session = await cluster.agent(SELF);
    for (let round = 0; round < 24; round++) {
      const isOffline = round % 2 === 1;
      if (isOffline) await session.close();
      for (let step = 0; step < 3; step++) {
        const [name, site] = [
          [...sites.keys(), `s${round}x${step}`].at(-1 - prng.nextBelow(3)),
          pickSite(),
        ];
        if (name === undefined || prng.nextBelow(4) === 0) {
          own = site;
          changeNode(log, { labels: site === undefined ? {} : { site } });
        } else if (sites.has(name) && prng.nextBelow(3) === 0) {
          log.commit({ kind: 'service_remove', id: serviceId(name) });
          sites.delete(name);
        } else {
          putService(log, name, site);
          sites.set(name, site);
        }
      }
      if (isOffline) session = await cluster.agent(SELF);
      await settle(log, session);
      const wanted = [...sites].filter(([, site]) => site === undefined || site === own);
      t.strictSame(namesOf(session), wanted.map(([name]) => name).sort());
    }
    t.equal(cluster.managers[0]?.dispatcher.stats().fullSends, 1);
  }),
);

t.test('an untrusted node gets all labels only of its own services, connected or not', (t) =>
  inBerlin(async (cluster) => {
    const { log } = cluster;
    const needed = { 'com.docker.stack.namespace': 'shop', 'shoal.balance': 'lc' };
    const withheld = (value: string) => ({
      'shoal.backup.dump': `dump --password ${value}`,
      'shoal.check.path': `/?token=${value}`,
      'shoal.stack.spec-hash': value,
      'traefik.users': value,
    });
    const put = (name: string, site: string | undefined, value: string) => {
      const id = serviceId(name);
      const labels = { ...labelsOf(site), ...needed, ...withheld(value) };
      const spec = serviceSpec(name, { ...specAt(site, []), labels });
      const { version } = log.state.row('service', id) ?? {};
      if (version === undefined) log.commit({ kind: 'service_create', id, spec });
      else log.commit({ kind: 'service_update', id, version, spec, authFrom: 'spec' });
    };
    const putAll = (value: string) => {
      put('office', undefined, value);
      put('neighbour', 'berlin', value);
      put('own', undefined, value);
    };
    const mark = (value: string) =>
      changeNode(log, { labels: { site: 'berlin', 'shoal.untrusted': value } });
    const expect = async (what: string, value: string, ...complete: string[]) => {
      await settle(log, session);
      const { services, networks } = session.tables!;
      for (const name of ['office', 'neighbour', 'own'])
        t.strictSame(
          services.get(serviceId(name))?.labels,
          {
            ...labelsOf(name === 'neighbour' ? 'berlin' : undefined),
            ...needed,
            ...(complete.includes(name) && withheld(value)),
          },
          `${what}: ${name}`,
        );
      t.strictSame(
        networks.get(networkId('net'))?.spec.labels,
        { 'shoal.policy': 'enforce', ...(complete.includes('office') && { note: 'private' }) },
        `${what}: the network`,
      );
    };
    const whileOffline = async (change: () => void) => {
      await session.close();
      change();
      session = await cluster.agent(SELF);
    };
    addNetwork(log, 'net', undefined, { labels: { 'shoal.policy': 'enforce', note: 'private' } });
    putAll('1');
    mark('true');
    let session = await cluster.agent(SELF);
    await expect('at first', '1');
    const task = {
      id: 't'.repeat(25) as TaskId,
      serviceId: serviceId('own'),
      slot: 1,
      nodeId: SELF,
      specVersion: log.state.row('service', serviceId('own'))!.specVersion,
      status: { state: 'assigned', atMs: 0, message: '' },
      desiredState: 'running',
    } as const;
    log.commit({ kind: 'task_create', task });
    await expect('with a task', '1', 'own');
    putAll('2');
    await expect('after an update', '2', 'own');
    await whileOffline(() => putAll('3'));
    await expect('after a missed update', '3', 'own');
    t.equal(cluster.managers[0]?.dispatcher.stats().fullSends, 1, 'so far only changes were sent');

    const all = ['office', 'neighbour', 'own'];
    mark('false');
    await expect('once trusted', '3', ...all);
    await whileOffline(() => mark('true'));
    await expect('marked while offline', '3', 'own');
    await whileOffline(() => mark('false'));
    await expect('trusted while offline', '3', ...all);
    mark('true');
    await expect('marked again', '3', 'own');
  }),
);

t.test('an agent that does not list its rows gets all anew once there are sites', (t) =>
  inBerlin(async ({ log, managers: [manager] }) => {
    let session = 0;
    const isReset = async () => {
      const [near, far] = duplexPair();
      const messages: ManagerMessage[] = [];
      const channel = new Channel(near, {
        onMessage: (message) => void messages.push(message as ManagerMessage),
        onClose: () => {},
      });
      manager?.dispatcher.accept(far, SELF, HOST);
      const { version } = log.state;
      channel.send({
        kind: 'hello',
        registration: REGISTRATION,
        session: ++session,
        era: 0,
        version,
      });
      const find = () => messages.find((one) => one.kind === 'assignments');
      const { reset } = await until('assignments', DISPATCH_WAIT, find);
      channel.destroy();
      return reset;
    };
    t.notOk(await isReset());
    putService(log, 'web', 'paris');
    t.ok(await isReset());
  }),
);

/** A task of `web`, a service of Berlin on the ingress network and on `network`, has just ended. */
function endTask(network: 'own' | 'shared') {
  const store = new SeededStore();
  store.node('a');
  store.network('ingress', { ...INGRESS, ipam: [{ subnet: '10.9.0.0/29' }] });
  store.network('own', { labels: labelsOf('berlin'), attachable: false });
  store.network('shared');
  const web = { ...specAt('berlin', [network]), ...publishing(portOf(80, 80)) };
  const { id: serviceId, specVersion } = store.service('web', web);
  const status = { state: 'assigned', atMs: 0, message: '' } as const;
  const task = {
    id: 't' as TaskId,
    serviceId,
    slot: 1,
    nodeId: 'a' as NodeId,
    specVersion,
    status,
  };
  store.do({ kind: 'task_create', task: { ...task, desiredState: 'running' } });
  const issuer = new GrantIssuer({ state: store.state, era: () => 0, rootKeyPems: () => ['root'] });
  const lists = issuer.lists!;
  const commit = (command: CommandBody) => issuer.changed(store.do(command).changes);
  const before = lists.rows;
  commit({
    kind: 'task_status',
    reports: [{ taskId: task.id, status: { ...status, state: 'failed' } }],
  });
  lists.refresh();
  const isShared = () => {
    if (lists.isUrgent) lists.refresh();
    return !isDeepStrictEqual(lists.rows, before);
  };
  return { store, lists, commit, isShared, web };
}

t.test("a withdrawal goes to all nodes only if they could use the endpoint's record", async (t) => {
  t.ok(endTask('shared').isShared(), 'on a shared network');
  const local = endTask('own');
  t.notOk(local.isShared());
  t.strictSame(local.lists.bySite.get('site=berlin')?.get('a' as NodeId)?.active, []);

  const publish = (n: number) =>
    local.commit(createService(`s${n}`, publishing(portOf(80, 81 + n))));
  for (const n of [0, 1, 2]) publish(n);
  t.notOk(local.isShared(), 'other addresses were allocated');
  publish(3);
  t.ok(local.isShared(), 'its ingress address was reused');
  t.equal(local.lists.bySite.size, 0);

  const moved = endTask('own');
  moved.commit(moved.store.updateOf('web', { ...moved.web, labels: {} }));
  t.ok(moved.isShared(), 'all nodes publish its port now');
});
