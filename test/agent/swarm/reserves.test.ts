import t from 'tap';
import { Reserves } from '../../../src/agent/swarm/reserves.ts';

interface Task {
  readonly version?: number;
  readonly slot?: number;
  readonly node?: string;
  readonly networkId?: string;
  readonly serviceId?: string;
  readonly state?: 'starting' | 'draining';
  readonly isFailing?: true;
}

/** The tasks are created in order, and their ids are their positions. */
function derive(tasks: readonly Task[]) {
  const reserves = new Reserves((id) => id === 'gradual');
  for (const [
    at,
    { version, slot = 1, node = 'a', serviceId = 'web', ...rest },
  ] of tasks.entries()) {
    const service = {
      id: serviceId,
      name: 'web',
      taskId: `${at}`,
      slot,
      ...(version && { version }),
    };
    reserves.set(`${at}`, node, { networkId: 'n', createdAtMs: at, service, ...rest });
  }
  return reserves;
}

const [v1, v2] = [{ version: 1 }, { version: 2 }];
const CASES: readonly (readonly [string, Task[], string])[] = [
  ['an update', [v1, { ...v2, node: 'b' }], '0'],
  ['a rollback to an earlier version number', [v2, v1], '0'],
  ['an overtaken update', [v1, v2, { version: 3 }], '0,1'],
  ['a predecessor on an older node', [{}, v2], '0'],
  ['a successor on an older node', [v1, {}], '0'],
  ['both tasks on older nodes', [{}, {}], ''],
  ['a drain, which keeps the version', [v1, v1], ''],
  ['a starting successor', [v1, { ...v2, state: 'starting' }], ''],
  ['a stopping successor', [v1, { ...v2, state: 'draining' }], ''],
  ['a successor that fails its check', [v1, { ...v2, isFailing: true }], ''],
  ['a stopping predecessor', [{ ...v1, state: 'draining' }, v2], ''],
  ['another slot', [v1, { ...v2, slot: 2 }], ''],
  ['another network', [v1, { ...v2, networkId: 'm' }], ''],
  ['another service', [v1, { ...v2, serviceId: 'db' }], ''],
  ['a global service', [{ ...v1, node: 'b' }, v1, v2].map((one) => ({ ...one, slot: 0 })), '1'],
  ['slow start', [v1, v2].map((one) => ({ ...one, serviceId: 'gradual' })), ''],
];
for (const [name, tasks, expected] of CASES)
  t.equal(derive(tasks).takeChanges().join(), expected, name);

t.test('a task has a predecessor until that one is gone', async (t) => {
  const reserves = derive([v1, { ...v2, state: 'starting' }]);
  t.strictSame(
    ['0', '1'].map((id) => reserves.hasPredecessor(id)),
    [false, true],
  );
  reserves.set('0', 'a', undefined);
  t.equal(reserves.hasPredecessor('1'), false);
});

t.test('a trial puts all ready tasks of the new version in reserve, until it ends', async (t) => {
  const others = [
    { ...v2, serviceId: 'db' },
    { ...v2, slot: 3, state: 'starting' },
  ] as const;
  const reserves = derive([v1, v2, { ...v2, slot: 2 }, ...others]);
  const listReserves = (version: number | undefined) => {
    reserves.setTrial('web', version);
    reserves.takeChanges();
    return [...'01234'].filter((id) => reserves.has(id)).join();
  };
  t.strictSame([undefined, 2, undefined].map(listReserves), ['0', '1,2', '0']);
});
