/** Follows a rollback from the store's state through the real rules to the messages, with the default settings. */

import t from 'tap';
import { buildOverview, findProblems } from '../../../src/features/problems.ts';
import { evaluateHealth } from '../../../src/health/problems/index.ts';
import type { UpdateStatus } from '../../../src/model/service-model.ts';
import { writeReason } from '../../../src/model/task-reasons.ts';
import { statusOf } from '../../control/support.ts';
import {
  ago,
  makeFacts,
  makeFailure,
  makeService,
  makeTask,
  NOW_MS,
} from '../../health/problems/facts.ts';
import { Leader } from './leader.ts';

const ERROR = 'task: non-zero exit (3)';
const old = makeTask('running', 9000);
const failed = makeTask('failed', 20, { specVersion: 2, error: ERROR });

function swarm(status: Partial<UpdateStatus>, stored = {}, more = {}, facts = {}) {
  const updateStatus = {
    ...statusOf('rollback_completed'),
    message: '',
    startedAtMs: ago(30),
    completedAtMs: ago(1),
    ...status,
  } as const;
  const service = { ...makeService([old, failed], 1, { updateStatus, ...stored }), ...more };
  return makeFacts({}, { services: [service], ...facts });
}
const rolledBack = swarm({});
const FIRING = '+update_rolled_back web';
const RESOLVED = '-update_rolled_back web';

t.test('a rollback is one warning with its cause, and the swarm stays healthy', async (t) => {
  const leader = new Leader().run(1, rolledBack);
  t.strictSame(leader.events, [FIRING]);
  t.has(leader.messages[0]?.firing[0], {
    severity: 'warning',
    evidence: [`a new task failed: ${ERROR}`],
  });
  const overview = buildOverview(rolledBack, findProblems(rolledBack).problems);
  t.equal(evaluateHealth(overview), 'healthy');
  leader.run(10, rolledBack).elect().run(180, rolledBack);
  t.strictSame(leader.events, [FIRING], 'neither an election nor time repeats or resolves it');
});

t.test('it is resolved by a successful update, or by the removal of the service', async (t) => {
  for (const end of [swarm({ state: 'completed' }), makeFacts()]) {
    const leader = new Leader().run(5, rolledBack).run(10, swarm({ state: 'updating' }));
    t.strictSame(leader.events, [FIRING]);
    t.strictSame(leader.run(5, end).events, [FIRING, RESOLVED]);
  }
});

t.test('a rollback is sent although another change follows immediately', async (t) => {
  const leader = new Leader().run(5, makeFacts()).run(0.25, rolledBack).run(5, makeFacts());
  t.strictSame(leader.events, [FIRING, RESOLVED]);
});

t.test('each further rollback is sent, without a resolution in between', async (t) => {
  const leader = new Leader().run(5, rolledBack).run(5, swarm({ state: 'rollback_started' }));
  leader.run(20, swarm({ completedAtMs: leader.nowMs }));
  t.strictSame(leader.events, [FIRING, FIRING]);
});

t.test('a rollback that a clock has dated ahead is sent once', async (t) => {
  const ahead = swarm({ completedAtMs: NOW_MS + 600_000 });
  t.strictSame(new Leader().run(30, ahead).events, [FIRING]);
});

t.test('nothing is sent for a requested rollback, or with --severity failure', async (t) => {
  const previousSpec = makeService([]).stored?.spec;
  t.strictSame(new Leader().run(30, swarm({}, { previousSpec })).events, []);
  t.strictSame(new Leader({ severity: 'failure' }).run(30, rolledBack).events, []);
});

t.test('the cause is named although no failed task is left', async (t) => {
  const explain = (more: object, ...failures: ReturnType<typeof makeFailure>[]) => {
    const taskFailures = new Map([['web', failures]]);
    const facts = swarm({}, {}, { tasks: [old], ...more }, { taskFailures });
    return findProblems(facts).problems.find(({ code }) => code === 'update_rolled_back')?.evidence;
  };
  const others = [makeFailure(ago(500), 'earlier'), makeFailure(ago(0), 'later')];
  t.strictSame(explain({}, ...others, makeFailure(ago(20), 'x')), ['a new task failed: x']);
  t.strictSame(explain({}, ...others), []);
  t.strictSame(explain({ rollbackCause: 'y' }), ['a new task failed: y']);
  const rise = writeReason('serverErrors', { before: '0 %', after: '40 %' });
  t.strictSame(explain({ rollbackCause: rise, tasks: [old, failed] }), [rise]);
  t.strictSame(explain({ labels: { 'shoal.http.host': 'shop.example.com' } }), [
    'no failed task is on record, so the likely cause is a rise of 5xx responses',
  ]);
  const restart = { condition: 'on-failure' } as const;
  const exited = makeTask('complete', 20, { specVersion: 2, spec: { restart } });
  t.strictSame(explain({ tasks: [old, exited] }), ['a new task failed: it exited with 0']);
});
