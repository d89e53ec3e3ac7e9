import t from 'tap';
import { TemporaryObjects } from '../../../src/agent/swarm/temporary-objects.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { openBenchRun } from '../../../src/bench/node/runs.ts';
import type { Manager } from '../../../src/control/index.ts';
import { nameWorkspace } from '../../../src/features/backup/restore/core/staging.ts';
import { withLoader } from '../../../src/features/backup/restore/manager/tasks.ts';
import { GAMEDAY_LEASE_LABEL, GAMEDAY_SERVICE } from '../../../src/model/fault-names.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import {
  BENCH_LABEL,
  IMPORT_PROBE,
  TEMPORARY_LABEL,
} from '../../../src/model/temporary-objects.ts';
import { until } from '../../support/until.ts';

const never = new AbortController().signal;
const idOf = (owner: string) => owner.padEnd(25, '0');
const runOf = (owner: string) => `${idOf(owner)}/12345678`;
const object = (id: string, name: string, labels = {}) => ({
  id,
  version: 1,
  spec: { name, labels },
});
type Stored = ReturnType<typeof object>;

function open(table: 'services' | 'configs', ...initial: Stored[]) {
  const rows = new Map(initial.map((one) => [one.id, one]));
  const remove = async (id: string) => void rows.delete(id);
  const create = async (spec: Stored['spec']) => {
    rows.set('open', { id: 'open', version: 1, spec });
    return { id: 'open' };
  };
  const manager = {
    group: { nodeId: idOf('self'), replica: { state: { rows: () => [] } } },
    node: (id: string) => ({ manager: {}, state: id === idOf('lost') ? 'down' : 'ready' }),
    fresh: async () => undefined,
    onEnd() {},
    onChange() {},
    services: () => [],
    networks: () => [],
    configs: () => [],
    [table]: () => [...rows.values()],
    service: (id: string) => rows.get(id),
    tasksOfService: () => [{ status: { state: 'running' } }],
    createConfig: create,
    createService: create,
    removeConfig: remove,
    removeService: remove,
  } as unknown as Manager;
  const temporary = new TemporaryObjects(silentLogger);
  const leftAfter = async (sweeps: number) => {
    for (let i = 0; i < sweeps; i++) await temporary.sweep(manager);
    return [...rows.keys()].join();
  };
  return { manager, temporary, leftAfter };
}

t.test(
  "a manager removes its own ended runs, a lost manager's later, and nothing else",
  async (t) => {
    const node = open(
      'configs',
      ...['self', 'lost', 'ready'].map((owner) =>
        object(owner, 'shoal-bench', { [BENCH_LABEL]: runOf(owner) }),
      ),
      object('no label', 'shoal-bench'),
      object('other name', 'web', { [BENCH_LABEL]: runOf('self') }),
    );
    const ended = new AbortController();
    await openBenchRun(node, ended.signal);
    t.equal(await node.leftAfter(19), 'lost,ready,no label,other name,open');
    t.equal(await node.leftAfter(1), 'ready,no label,other name,open');
    ended.abort();
    t.equal(await node.leftAfter(0), 'ready,no label,other name');
  },
);

t.test('a lease expires only without updates, and only on a current manager', async (t) => {
  for (const [name, label] of [
    [GAMEDAY_SERVICE, GAMEDAY_LEASE_LABEL],
    [IMPORT_PROBE, TEMPORARY_LABEL],
  ] as const) {
    const leased = object('leased', name, { [label]: '3s' });
    const { manager, leftAfter } = open(
      'services',
      leased,
      object('bare', name),
      object('copy', 'web', leased.spec.labels),
    );
    t.equal(await leftAfter(3), 'leased,bare,copy');
    manager.fresh = async () => 5_000;
    t.equal(await leftAfter(9), 'leased,bare,copy', 'no quorum');
    manager.fresh = async () => void leased.version++;
    t.equal(await leftAfter(1), 'leased,bare,copy', 'catching up shows a renewal');
    manager.fresh = async () => undefined;
    t.equal(await leftAfter(3), 'leased,bare,copy');
    t.equal(await leftAfter(1), 'bare,copy');
  }
});

t.test("a restore's loader stays while it loads, and is removed after a crash", async (t) => {
  for (const isDrill of [false, true]) {
    const name = nameWorkspace({ item: 'db.1', isDrill } as Parameters<typeof nameWorkspace>[0]);
    const node = open('services', object('lost', name, { [TEMPORARY_LABEL]: runOf('lost') }));
    await withLoader(node, { name, labels: {} } as ServiceSpec, undefined, never, async () => {
      t.equal(await node.leftAfter(119), 'lost,open');
      t.equal(await node.leftAfter(1), 'open');
      new TemporaryObjects(silentLogger).watch(node.manager);
      await until(
        'the restarted agent removes it',
        30_000,
        async () => (await node.leftAfter(0)) === '',
      );
    });
  }
});

t.test('a removal that fails is retried', async (t) => {
  const node = open('services');
  const { removeService } = node.manager;
  node.manager.removeService = () => Promise.reject(new Error('no leader'));
  const spec = { name: 'shoal-restore-1', labels: {} } as ServiceSpec;
  await t.rejects(
    withLoader(node, spec, undefined, never, async () => {}),
    /no leader/,
  );
  t.equal(await node.leftAfter(1), 'open');
  node.manager.removeService = removeService;
  t.equal(await node.leftAfter(1), '');
});
