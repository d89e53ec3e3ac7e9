import t from 'tap';
import { State } from '../../../../src/control/store/core/state.ts';
import type { Labels, NetworkSpec, TaskId } from '../../../../src/model/swarm-model.ts';
import { networkId, networkSpec } from '../../support.ts';
import { mountingSpec, TestStore } from './test-store.ts';

const PINNED = { 'shoal.volumes': 'pinned' };

/** Starts with the service `db` on the network `net`. */
class Store extends TestStore {
  #networks = 0;

  constructor(network: Partial<NetworkSpec> = { ipv6: true }, labels: Labels = PINNED) {
    super();
    this.addNetwork('lower', { ipv6: true });
    this.addNetwork('net', network);
    this.create(this.spec('db', labels));
  }

  addNetwork(name: string, more: Partial<NetworkSpec>): void {
    const id = networkId(++this.#networks);
    this.run({ kind: 'network_create', id, spec: networkSpec(name, more) });
  }

  /** The service is on the newest network. */
  spec(name: string, labels: Labels = {}) {
    const spec = mountingSpec(name, `${name}:/d`, labels);
    return { ...spec, task: { ...spec.task, networks: [{ target: networkId(this.#networks) }] } };
  }

  addressesOf(id: TaskId): string {
    return this.task(id)
      .networks.flatMap(({ addresses }) => addresses)
      .join();
  }

  /** Runs a task to its end. @returns Its addresses. */
  cycle(name = 'db', slot = 1, on = 1): string {
    return this.addressesOf(this.runTask(name, slot, on, 'running', 'failed'));
  }

  removeStack(): void {
    this.remove('db');
    this.run({ kind: 'network_remove', ref: 'net' });
  }
}

t.test('a replica keeps its addresses until its pin is released', async (t) => {
  const store = new Store();
  const [first, second] = [store.cycle(), store.cycle('db', 2, 2)];
  t.match(first, /^10\.\S+,fd/);
  t.not(second, first);
  t.strictSame([store.cycle('db', 2, 2), store.cycle()], [second, first], 'restart');
  store.update(store.spec('db', { ...PINNED, new: 'label' }));
  t.equal(store.cycle(), first, 'update');
  store.setPin('db', 1, 3, { copiedVersion: store.pin('db')!.version });
  t.equal(store.cycle('db', 1, 3), first, 'move');
  const isHeld = (state: State) => state.isPinnedAddress('net', first.split('/')[0]!);
  t.ok(isHeld(State.restore(store.state.snapshot())));
  store.setPin('db', 1);
  t.notOk(isHeld(store.state));
  t.not(store.cycle(), first);
});

t.test('a running task passes on its addresses after a new label', async (t) => {
  const store = new Store({}, { 'shoal.volumes': 'free' });
  t.not(store.cycle(), store.cycle(), 'not before');
  const running = store.runTask('db', 1, 1, 'running');
  store.update(store.spec('db', PINNED));
  store.report(running, 'shutdown');
  t.equal(store.cycle(), store.addressesOf(running));
});

t.test('a task that may still run on a lost node keeps its addresses to itself', async (t) => {
  const store = new Store();
  const lost = store.runTask('db', 1, 1, 'running');
  store.markDown(1);
  store.setPin('db', 1, 2);
  const next = store.cycle('db', 1, 2);
  t.not(next, store.addressesOf(lost));
  store.report(lost, 'shutdown');
  t.equal(store.cycle('db', 1, 2), next);
});

t.test('others get the address of a stopped replica only from a full subnet', async (t) => {
  const store = new Store({ ipam: [{ subnet: '10.9.0.0/29' }] });
  const own = store.cycle();
  store.create(store.spec('web'));
  for (let round = 0; round < 6; round++) t.not(store.cycle('web'), own);
  const [first, , last] = [1, 2, 3].map((slot) => store.runTask('web', slot, 1, 'running'));
  t.equal(store.addressesOf(last!), own);
  store.report(first!, 'failed');
  t.equal(store.cycle(), store.addressesOf(first!));
});

t.test('a fixed VIP overrides the address of a stopped replica', async (t) => {
  const store = new Store({});
  const own = store.cycle();
  const web = store.create(store.spec('web', { 'shoal.vip': own.split('/')[0]! }));
  t.equal(web.endpoint.virtualIps[0]?.address, own);
  t.not(store.cycle(), own);
});

t.test('a stack that is deployed again gets its subnets and addresses back', async (t) => {
  for (const isLowerFree of [false, true]) {
    const store = new Store();
    const own = store.cycle();
    store.removeStack();
    if (isLowerFree) store.run({ kind: 'network_remove', ref: 'lower' });
    else store.addNetwork('newcomer', { ipv6: true });
    store.addNetwork('net', { ipv6: true });
    for (const name of ['a', 'b', 'db']) store.create(store.spec(name, PINNED));
    t.equal(store.cycle(), own);
  }
});

t.test('the settings of a recreated network override former addresses', async (t) => {
  const subnet = '10.9.0.0/25';
  for (const [ipam, expected] of [
    [[{ subnet }], '10.9.0.3/25'],
    [[{ subnet, gateway: '10.9.0.3' }], '10.9.0.2/25'],
    [[{ subnet, ipRange: '10.9.0.64/26' }], '10.9.0.65/25'],
    [[], '10.0.1.3/24'],
  ] as const) {
    const store = new Store({ ipam: [{ subnet }] });
    store.cycle();
    store.removeStack();
    store.addNetwork('net', { ipam });
    store.create(store.spec('db', PINNED));
    t.equal(store.cycle(), expected);
  }
});
