/** A swarm has not healed while the managers still list a killed task as running. */
import t from 'tap';
import { usage } from '../../src/cli/error.ts';
import type { ListedFault } from '../../src/faults/wire/messages.ts';
import { parseFault } from '../../src/faults/wire/syntax.ts';
import { FaultEffect } from '../../src/gameday/core/effect.ts';
import { findUnreportedExit, listKilled } from '../../src/gameday/killed-tasks.ts';
import type { ScenarioTask } from '../../src/gameday/tasks.ts';
import { faultOf } from './recordings.ts';

const listed = (fault: string, fields: Partial<ListedFault> = {}) =>
  faultOf(fault, 1, { ...parseFault({ fault, for: '30s' }), ...fields }).fault;

const taskOf = (slot: number, node: string, fields: Partial<ScenarioTask> = {}) =>
  ({
    id: `t${slot}`,
    name: `db.${slot}`,
    node,
    nodeId: node,
    pid: 100 + slot,
    isRunning: true,
    terms: ['service:db', `task:db.${slot}`],
    ...fields,
  }) as ScenarioTask;

const running = [taskOf(1, 'a'), taskOf(2, 'a'), taskOf(3, 'b')];

t.test('lists the tasks whose processes a fault certainly ends', async (t) => {
  const killedBy = (text: string, fields?: Partial<ListedFault>, tasks = running) =>
    listKilled([{ fault: listed(text, fields), nodeIds: ['a'] }], tasks).map(({ name }) => name);
  t.strictSame(killedBy('reboot a'), ['db.1', 'db.2']);
  t.strictSame(killedBy('kill task:db.3'), ['db.3']);
  t.strictSame(killedBy('kill service:db'), ['db.1', 'db.2', 'db.3']);
  for (const text of ['kill a', 'stop a', 'pause a', 'pause task:db.1', 'partition a-b'])
    t.strictSame(killedBy(text), [], `they outlive '${text}'`);
  t.strictSame(killedBy('kill service:db', { warnings: ['b does not take part'] }), []);
  t.strictSame(killedBy('reboot a', {}, [taskOf(1, 'a', { isRunning: false })]), []);
  t.strictSame(
    killedBy('reboot a', {}, [taskOf(1, 'a', { pid: undefined })]),
    [],
    'without a pid, a task that has started again could not be recognised',
  );
});

t.test('a fault that never began has killed nothing', async (t) => {
  const effectOf = () => new FaultEffect(listed('kill task:db.1', { afterMs: 5_000 }), 0, running);
  t.notOk(effectOf().hasBegun(4_000), 'the step ended it first');
  t.ok(effectOf().hasBegun(6_000));

  const removed = effectOf();
  removed.observeFaults({ fromMs: 1_000, toMs: 1_010 }, [removed.fault.id]);
  removed.observeFaults({ fromMs: 2_000, toMs: 2_010 }, []);
  t.notOk(removed.hasBegun(35_000), 'it was removed first');

  const brief = effectOf();
  brief.observeTasks({ fromMs: 5_100, toMs: 5_110 }, [taskOf(1, 'a', { pid: 999 })]);
  t.ok(brief.hasBegun(35_000), 'the replica was back before the first observation');
});

t.test('waits until no killed process is listed as running', async (t) => {
  const killed = running.slice(0, 2);
  const find = (...tasks: ScenarioTask[]) =>
    findUnreportedExit({ peek: async () => tasks }, killed);
  const failed = (slot: number) => taskOf(slot, 'a', { isRunning: false });
  t.equal(await find(...running), 'a has not reported the exit of db.1');
  t.equal(await find(failed(1), taskOf(2, 'a')), 'a has not reported the exit of db.2');
  t.equal(await find(failed(1), failed(2), taskOf(3, 'b')), undefined);
  t.equal(await find(taskOf(1, 'a', { pid: 999 })), undefined, 'started again under its ID');
  t.equal(await find(taskOf(1, 'b', { id: 'new' })), undefined, 'replaced, with an equal pid');

  const silent = { peek: () => Promise.reject(usage('no leader')) };
  t.equal(await findUnreportedExit(silent, killed), 'no leader');
  t.equal(await findUnreportedExit(silent, []), undefined, 'other steps do not ask');
});
