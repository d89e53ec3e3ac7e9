import assert from 'node:assert/strict';
import t from 'tap';
import { setOrDelete } from '../../../../src/base/collections.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { Rows } from '../../../../src/data-process/rows.ts';
import {
  deriveIdentityMac,
  IncrementalTables,
  parseMac,
} from '../../../../src/dataplane/overlay/index.ts';
import {
  coversPort,
  evaluatePolicy,
  parsePolicyIdentity,
  readPolicy,
} from '../../../../src/features/policy/index.ts';
import { PolicyRows } from '../../../../src/features/policy/node/policy-rows.ts';
import { NAMESPACE_LABEL, type ServiceEntry } from '../../../../src/model/service-model.ts';
import type { Labels, NetworkObject } from '../../../../src/model/swarm-model.ts';
import { exactly } from '../../../support/exactly.ts';
import { endpointOf } from '../../../support/overlay.ts';

const VNI = 4097;

/** The node `me` on one network, with real forwarding tables. */
class TestNode {
  readonly rows = new Rows();
  readonly services = new Map<string, ServiceEntry>();
  readonly networks = new Map<string, NetworkObject>();
  readonly cluster: { policyLabels?: Labels } = {};
  readonly tasks: object[] = [];
  readonly #tables = new IncrementalTables({
    self: { id: 'me', vtep: { address: '192.0.2.200', udpPort: 4789 } },
    family: 'ipv4',
    underlayMtuBytes: 1500,
    staticVteps: [],
  });
  #writes = 0;
  readonly policy = new PolicyRows({
    networks: this.networks,
    assignments: () => this as never,
    data: {
      set: (table, key, row) => {
        this.#writes++;
        this.rows.apply({ table, key, row } as never);
      },
    },
  });

  constructor(ingress = false) {
    this.setNetwork({}, ingress);
    for (const owner of ['b', 'c']) this.#tables.setMember(owner, 'alive');
  }

  setNetwork(labels: Labels, ingress = false): void {
    const subnets = [{ subnet: '10.0.1.0/24' }];
    this.networks.set('net', { id: 'net', vni: VNI, subnets, spec: { labels, ingress } } as never);
    this.#tables.setNetworks([...this.networks.values()]);
    this.policy.networksChanged();
  }

  setService(name: string, labels: Labels | undefined): void {
    const virtualIps = [{ networkId: 'net', address: '10.0.1.99/24' }];
    const entry = labels && { id: name, name, labels, endpointMode: 'vip', virtualIps };
    const before = this.services.get(name);
    setOrDelete(this.services, name, entry as never);
    if (before || entry) this.policy.setService(before, entry as never);
  }

  /** Gives the nth address to a task of the service, or takes it away. */
  setTask(owner: string, n: number, name: string | undefined, createdAtMs = 1): void {
    const id = `${owner} ${n}`;
    const service = { id: name ?? '', name: name ?? '', taskId: id, slot: 1 };
    const plain = endpointOf(owner, n, { networkId: 'net', vni: VNI, service, createdAtMs }).record;
    const record = name ? { ...plain, identityMac: deriveIdentityMac(plain) } : undefined;
    if (owner === 'me') this.#tables.setPort(id, record && { ...record, id });
    else this.#tables.setEndpoint(id, record && { owner, record });
    this.policy.setEndpoint(id, record, owner === 'me');
  }

  setDead(owner: string): void {
    this.#tables.setMember(owner, 'dead');
  }

  /** @returns The number of rows that were written. */
  write(): number {
    this.#writes = 0;
    this.policy.write(this.#tables.takeChange());
    return this.#writes;
  }

  holder(n: number) {
    return this.rows.of('identities').get(`${VNI} ${parseMac(endpointOf('b', n).record.mac)}`);
  }

  policyOf(name: string) {
    return this.rows.of('policies').get(`${VNI} service:${name}`);
  }
}

t.test('the rows decide as the reference function does, after any changes', async (t) => {
  const prng = new Prng(1);
  const pick = <Item>(...items: Item[]) => items[prng.nextBelow(items.length)] as Item;
  const names = ['shop_api', 'shop_db', 'api', 'db'];
  const rule = () =>
    pick('api', 'db', 'service:api', 'shop_db', 'stack:shop', 'stack:all', 'all_db', 'any') +
    pick('', ':80', ':udp');
  const labels = (chance: number): Labels => ({
    ...(prng.chance(chance) && { 'shoal.accept': `${rule()},${rule()}` }),
    ...(prng.chance(chance / 2) && { 'shoal.policy': pick('audit', 'enforce', 'off') }),
    ...(prng.chance(0.7) && { [NAMESPACE_LABEL]: 'shop' }),
    ...(prng.chance(0.5) && { 'shoal.fleet': 'all' }),
  });
  const node = new TestNode();
  const tasks = new Map<number, string>();
  const lingering = new Map<string, Labels>();
  const verdicts = new Set<string>();
  for (let step = 0; step < 3000; step++) {
    const [name, n] = [pick(...names), 1 + prng.nextBelow(6)];
    const changeTask = () => {
      setOrDelete(tasks, n, pick(name, undefined));
      node.setTask(n % 2 ? 'me' : 'b', n, tasks.get(n));
    };
    const changeService = () => {
      node.setService(name, prng.chance(0.7) ? labels(0.7) : undefined);
      lingering.set(name, node.services.get(name)?.labels ?? (lingering.get(name) as Labels));
    };
    const changeDefault = () => {
      if (prng.chance(0.5)) node.setNetwork(labels(0.2));
      else node.cluster.policyLabels = labels(0.2);
    };
    pick(changeTask, changeTask, changeService, changeService, changeDefault)();
    for (const one of names)
      if (!node.services.has(one) && ![...tasks.values()].includes(one)) lingering.delete(one);
    if (prng.chance(0.3)) continue;
    node.write();
    assert.equal(node.rows.of('identities').size, tasks.size);
    const find = (one: string) => lingering.get(one);
    const local = [...tasks].flatMap(([at, one]) => (at % 2 ? one : []));
    for (const to of new Set([...node.services.keys(), ...local]))
      for (const [from, sender] of tasks) {
        const attempt = { protocol: pick('tcp', 'udp' as const), port: pick(80, 81) } as const;
        const [source, row] = [node.holder(from), node.policyOf(to)];
        assert.equal(source?.identity, `service:${sender}`);
        const isListed = row?.rules.some(
          (one) =>
            ['any', source.identity, source.group].includes(one.source) &&
            coversPort(one.ports, attempt),
        );
        const verdict = isListed === false ? row?.mode : 'allowed';
        const policy = readPolicy({
          service: find(to),
          network: node.networks.get('net')?.spec.labels ?? {},
          swarm: node.cluster.policyLabels ?? {},
        });
        const expected = evaluatePolicy(
          policy,
          { source: parsePolicyIdentity(source.identity), ...attempt },
          find,
        );
        const modes = { allowed: 'allowed', audited: 'audit', denied: 'enforce' };
        assert.equal(verdict, modes[expected.verdict], `step ${step}: ${sender} to ${to}`);
        verdicts.add(expected.verdict);
      }
  }
  t.equal(verdicts.size, 3);
});

t.test('the cost follows the change', async (t) => {
  const node = new TestNode();
  for (let n = 1; n <= 200; n++) {
    node.setService(`shop_s${n}`, { [NAMESPACE_LABEL]: 'shop', 'shoal.accept': `s${n + 1}:80` });
    node.setTask('b', n, `shop_s${n}`);
  }
  t.equal(node.write(), 400);
  t.equal(node.write(), 0);
  node.setTask('b', 201, 'shop_s1');
  t.equal(node.write(), 1, 'a task');
  node.setService('shop_s7', { [NAMESPACE_LABEL]: 'shop', 'shoal.accept': 'none' });
  t.equal(node.write(), 1, 'a rule');
  node.setService('shop_s201', { [NAMESPACE_LABEL]: 'shop' });
  t.equal(node.write(), 1, 'a service that a rule names');
  t.match(node.policyOf('shop_s200'), { rules: exactly([{ source: 'service:shop_s201' }]) });
});

t.test('an address that two records claim has the identity that the FDB has', async (t) => {
  const node = new TestNode();
  node.setTask('b', 1, 'api', 1);
  node.setTask('c', 1, 'web', 2);
  node.write();
  t.equal(node.holder(1)?.identity, 'service:api');
  node.setDead('b');
  node.write();
  t.equal(node.holder(1)?.identity, 'service:web');
});

t.test('a task is protected before its service is known, and after it is removed', async (t) => {
  const node = new TestNode();
  node.tasks.push({ serviceName: 'db', serviceLabels: { 'shoal.accept': 'old' } });
  node.setTask('me', 1, 'db');
  node.write();
  t.match(node.policyOf('db'), { mode: 'enforce', rules: exactly([{ source: 'service:old' }]) });
  node.setService('db', { 'shoal.accept': 'new' });
  node.setService('db', undefined);
  node.write();
  t.match(node.policyOf('db'), { rules: exactly([{ source: 'service:new' }]) });
  t.ok(node.policy.hasPolicyOn('net'));
  node.setTask('me', 1, undefined);
  node.write();
  t.equal(node.rows.of('policies').size, 0);
  t.notOk(node.policy.hasPolicyOn('net'));
});

t.test('on the ingress network a protected task accepts only the nodes', async (t) => {
  const node = new TestNode(true);
  node.setService('db', { 'shoal.accept': 'any' });
  node.setTask('me', 1, 'db');
  node.write();
  t.hasStrict(node.policyOf('db'), { rules: [{ source: 'ingress' }] });
  t.strictSame(node.policyOf('db')?.vips, []);
});

t.test(
  "a fleet's name admits its services at all sites, and no stack with a similar name",
  async (t) => {
    const services: Record<string, Labels> = {
      'shop-a_web': { [NAMESPACE_LABEL]: 'shop-a', 'shoal.fleet': 'shop' },
      'shop-a_db': { [NAMESPACE_LABEL]: 'shop-a', 'shoal.fleet': 'shop' },
      'shop-dev_web': { [NAMESPACE_LABEL]: 'shop-dev' },
    };
    const admitted = (rule: string) =>
      Object.keys(services).filter((name) => {
        const policy = readPolicy({ service: { 'shoal.accept': rule }, network: {}, swarm: {} });
        const attempt = { source: { kind: 'service', name }, protocol: 'tcp', port: 80 } as const;
        return evaluatePolicy(policy, attempt, (one) => services[one]).verdict === 'allowed';
      });
    t.strictSame(admitted('stack:shop'), ['shop-a_web', 'shop-a_db']);
    t.strictSame(admitted('service:shop_web'), ['shop-a_web']);
    t.strictSame(admitted('stack:shop-dev'), ['shop-dev_web']);
  },
);
