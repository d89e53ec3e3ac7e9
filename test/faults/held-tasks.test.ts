import t from 'tap';
import { findHold, onHoldsChanged } from '../../src/agent/tasks/task-holds.ts';
import { applyHolds } from '../../src/faults/node/held-tasks.ts';
import type { FaultRequest, PartState } from '../../src/faults/wire/messages.ts';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import { taskObject } from '../support/tasks.ts';
import { until } from '../support/until.ts';

const replica = (slot: number) => ({ ...taskObject(), serviceName: 'db', slot });
const partOf = (request: FaultRequest, rest: Partial<PartState> = {}): PartState => ({
  fault: { ...parseFault(request), id: 'a', by: '' },
  isSubject: false,
  state: 'active',
  leftMs: 60_000,
  count: 0,
  ...rest,
});

t.test('an active stop or crash holds the replicas that it names', async (t) => {
  const crash = { signal: 'SIGKILL', graceMs: 0 };
  const cases: [PartState, unknown[]][] = [
    [partOf({ fault: 'stop task:db.1' }), [{ graceMs: 10_000 }, undefined]],
    [partOf({ fault: 'stop task:db.1', for: '4s' }), [{ graceMs: 2_000 }, undefined]],
    [partOf({ fault: 'stop task:db.2', flap: '6s' }), [undefined, { graceMs: 3_000 }]],
    [partOf({ fault: 'crash service:db' }), [crash, crash]],
    [partOf({ fault: 'crash service:db' }, { state: 'waiting' }), [undefined, undefined]],
    [partOf({ fault: 'kill service:db' }), [undefined, undefined]],
    [partOf({ fault: 'stop db' }), [undefined, undefined]],
  ];
  for (const [part, expected] of cases) {
    applyHolds([part]);
    t.strictSame([1, 2].map(replica).map(findHold), expected, `${part.state} ${part.fault.text}`);
  }
});

t.test('a hold ends even if nobody reports the end of its fault', async (t) => {
  const seen: boolean[] = [];
  t.teardown(onHoldsChanged(() => seen.push(findHold(replica(1)) !== undefined)));
  applyHolds([partOf({ fault: 'stop task:db.1' }, { leftMs: 0 })]);
  await until('the hold has expired', 60_000, () => seen.length === 2);
  t.strictSame(seen, [true, false]);
});
