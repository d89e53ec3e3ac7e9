import t from 'tap';
import { StoreMachine } from '../../../../src/control/store/core/machine.ts';
import { NAMESPACE_LABEL } from '../../../../src/model/service-model.ts';
import { clusterCreate, networkId, networkSpec } from '../../support.ts';
import { configId, serviceId, serviceSpec, taskId } from './commands.ts';
import { bytesOf, LocalStore } from './local-store.ts';

function begun() {
  const store = new LocalStore();
  store.give(['', clusterCreate()]);
  return store;
}
const net = (n: number, id = n) =>
  ({ kind: 'network_create', id: networkId(id), spec: networkSpec(`net${n}`) }) as const;
const configs = (count: number, first = 0) => ({
  kind: 'transaction',
  commands: Array.from({ length: count }, (_, n) => ({
    kind: 'config_create',
    id: configId(first + n),
    // The label makes some parts end inside a surrogate pair.
    spec: { name: `c${first + n}`, labels: { text: '😀'.repeat(2_000) } },
    data: 'eHh4'.repeat(100_000),
  })),
});

t.test('decides on uncommitted decisions, which no reader sees', async (t) => {
  const store = begun();
  const [first] = store.decide(['a', net(1)]);
  const [second] = store.decide(['b', net(1, 2)], ['c', net(3)]);
  t.match(second?.results, [{ code: 'SWARM_NAME_TAKEN' }, { id: networkId(3) }]);
  t.equal(store.leader.state.size('network'), 0);
  t.ok(store.commit([...first!.entries, ...second!.entries]));
  t.equal(new Set(Array.from(store.machine.state.rows('network'), ({ vni }) => vni)).size, 2);
});

t.test('decisions take effect only on their base, and in their term', async (t) => {
  const store = begun();
  const before = bytesOf(store.machine);
  const [first] = store.decide(['a', net(1)]);
  const [second] = store.decide(['b', net(1, 2)]);
  t.equal(
    store.commit(second!.entries),
    false,
    'its refusal depends on an entry that Raft has refused',
  );
  t.equal(store.commit(first!.entries, 2), false);
  t.ok(bytesOf(store.machine).equals(before));
});

t.test(
  'an evaluation has the changes or the refusal of the command, and leaves no trace',
  async (t) => {
    const store = begun();
    const untouched = begun();
    const command = { kind: 'transaction', commands: [net(1), net(2)], atMs: 5 } as const;
    const changes = store.proposer.evaluate(command);
    t.throws(() => store.proposer.evaluate({ ...command, commands: [net(1), net(1, 2)] }), {
      code: 'SWARM_NAME_TAKEN',
    });
    for (const one of [store, untouched]) one.give(['a', command]);
    t.ok(bytesOf(store.machine).equals(bytesOf(untouched.machine)));
    t.same(
      changes.map(({ after }) => after),
      [...store.machine.state.rows('network')],
    );
  },
);

t.test("changes beyond Raft's limit for an entry are atomic, also across a snapshot", async (t) => {
  const store = begun();
  const { entries } = store.decide(['a', configs(10)])[0]!;
  t.ok(entries.length > 10 && entries.every(({ length }) => length < 1_536 * 1_024));
  t.equal(store.commit(entries.slice(0, -1)), false);
  t.equal(store.machine.state.size('config'), 0);
  const restored = new StoreMachine({ onFatal: t.error });
  restored.restore(bytesOf(store.machine));
  t.ok(restored.apply({ index: 99, term: 1, data: entries.at(-1)! }));
  t.ok(store.commit(entries.slice(-1)));
  t.equal(store.machine.state.size('config'), 10);
  t.ok(bytesOf(restored).equals(bytesOf(store.leader)));
});

t.test(
  'incomplete parts have no effect, and do not mix with those of other decisions',
  async (t) => {
    const store = begun();
    const lost = store.decide(['a', configs(2)])[0]!.entries;
    t.equal(store.commit(lost.toSpliced(1, 1)), false);
    store.commit(lost.slice(0, 1));
    store.proposer = store.newProposer();
    const { entries } = store.decide(['b', configs(2, 7)])[0]!;
    t.equal(store.commit(entries.slice(1)), false);
    t.equal(store.machine.state.size('config'), 0);
    t.ok(store.commit(entries));
    t.strictSame(
      Array.from(store.machine.state.rows('config'), ({ spec }) => spec.name),
      ['c7', 'c8'],
    );
  },
);

t.test('refuses a request whose changes are too large, and goes on', async (t) => {
  const store = begun();
  t.match(store.give(['a', configs(45)], ['b', net(1)]), [
    { code: 'SWARM_INVALID', message: /16 MiB/ },
    { id: networkId(1) },
  ]);
  t.equal(store.machine.state.size('config'), 0);
});

t.test("the log has a service's spec once, and the follower's tasks share it", async (t) => {
  const store = begun();
  const id = serviceId(1);
  const specOf = (image: string) =>
    serviceSpec('web', {
      labels: { [NAMESPACE_LABEL]: 'shop' },
      task: { container: { image, env: [`A=${'x'.repeat(50_000)}`] } },
    });
  const service = () => store.machine.state.row('service', id)!;
  const status = { state: 'new', atMs: 1, message: '' };
  const createTask = (n: number, more = {}) => ({
    kind: 'task_create',
    task: {
      id: taskId(n),
      serviceId: id,
      slot: n,
      specVersion: service().specVersion,
      desiredState: 'running',
      status,
      ...more,
    },
  });
  store.give(['', { kind: 'service_create', id, spec: specOf('one') }]);
  store.give(['', createTask(1)]);
  store.give([
    '',
    {
      kind: 'service_update',
      id,
      version: service().version,
      authFrom: 'spec',
      spec: specOf('two'),
    },
  ]);
  store.give(['', createTask(2)], ['', createTask(3, { like: taskId(1) })]);
  t.equal(Buffer.concat(store.log).toString().match(/A=x/g)?.length, 1);
  const specOfTask = (n: number) => store.machine.state.row('task', taskId(n))!.spec;
  t.equal(specOfTask(2), service().spec.task);
  t.equal(specOfTask(3), specOfTask(1));
  t.ok(bytesOf(store.machine).equals(bytesOf(store.leader)));
});
