import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { AssignmentTables } from '../../../src/control/dispatch/core/assignments.ts';
import { chooseSaveTime } from '../../../src/control/dispatch/core/restart-changes.ts';
import {
  ASSIGNMENTS_NAME,
  AssignmentsFile,
  savedKeptVolumes,
} from '../../../src/control/dispatch/io/assignments-file.ts';
import type { AssignedTask } from '../../../src/control/wire/task-model.ts';
import { taskObject } from '../../support/tasks.ts';
import { until } from '../../support/until.ts';
import { nodeId, silent } from '../support.ts';
import { Cluster, DISPATCH_WAIT } from './cluster-support.ts';

const task = (id: string, more: Partial<AssignedTask> = {}): AssignedTask => ({
  ...taskObject({ id }),
  ...more,
});
const attempt = (id: string, more: Partial<AssignedTask> = {}) =>
  task(id, { createdAtMs: 1, startsAtMs: 60_000, desiredState: 'ready', ...more });

t.test('only the progress of a crash loop is saved late', async (t) => {
  await Cluster.run(1, async (cluster) => {
    cluster.join(nodeId('a'));
    const session = await cluster.agent(nodeId('a'));
    await until('assigned', DISPATCH_WAIT, () => session.isConfirmed);
    const empty = session.tables as AssignmentTables;
    const tablesOf = (version: number, ...tasks: AssignedTask[]): AssignmentTables => ({
      ...empty,
      version,
      tasks: new Map(tasks.map((one) => [one.id, one])),
    });
    const [web, old] = [task('web'), task('old', { desiredState: 'shutdown' })];
    const before = tablesOf(1, web, old);
    const claims = {} as NonNullable<AssignedTask['claims']>;
    const attachments = new Map([['own', {}]]) as unknown as AssignmentTables['attachments'];
    const networks = [{ attachmentId: 'own' }] as unknown as AssignedTask['networks'];
    const wired = tablesOf(2, web, attempt('next', { networks }));
    const toRun = attempt('next', { desiredState: 'running' });
    for (const [what, after, time] of [
      ['an attempt, and a shorter history', tablesOf(2, web, attempt('next')), 'never'],
      ['an attempt with its address', { ...wired, attachments }, 'never'],
      ['an attempt that is to run', tablesOf(2, web, toRun), 'late'],
      ['an attempt on pinned data', tablesOf(2, web, attempt('next', { claims })), 'never'],
      ['the address of another endpoint', { ...before, attachments }, 'now'],
      ['a first restart', tablesOf(2, web, attempt('next', { startsAtMs: 5_000 })), 'now'],
      ['a new task', tablesOf(2, web, old, task('new')), 'now'],
      ['a stopped task', tablesOf(2, task('web', { desiredState: 'shutdown' }), old), 'now'],
      ['a revoked task', tablesOf(2, old), 'now'],
      ['another table', { ...before, secrets: new Map() }, 'now'],
      ['another era', { ...before, era: before.era + 1 }, 'now'],
    ] as const)
      t.equal(chooseSaveTime(before, after), time, what);
    for (const [what, after, time] of [
      ['is stopped', tablesOf(2, { ...toRun, desiredState: 'shutdown' }), 'now'],
      ['is revoked', tablesOf(2), 'now'],
      ['gets newer claims', tablesOf(2, { ...toRun, claims }), 'now'],
      ['runs beside another crash loop', tablesOf(2, toRun, attempt('other')), 'never'],
    ] as const)
      t.equal(chooseSaveTime(tablesOf(1, toRun), after), time, `an attempt that stayed up ${what}`);

    const file = new AssignmentsFile(t.testdir(), Buffer.alloc(32), silent);
    const path = join(t.testdirName, ASSIGNMENTS_NAME);
    const savedVersion = () => JSON.parse(readFileSync(path, 'utf8')).version;
    file.write({ tables: tablesOf(1), manager: undefined });
    await file.flushed();
    file.write({ tables: tablesOf(2, attempt('next')), manager: undefined });
    t.equal(await file.sync(), true);
    t.equal(savedVersion(), 2, 'a caller that needs the disk does not wait for the delay');
    file.write({ tables: tablesOf(3, attempt('later')), manager: undefined });
    await file.flushed();
    t.equal(savedVersion(), 3);
    const timers = t.capture(globalThis, 'setTimeout', setTimeout);
    const countTimers = () => timers().filter(({ args }) => args[1] === 30_000).length;
    file.write({ tables: tablesOf(4, attempt('last')), manager: undefined });
    t.equal(countTimers(), 0, 'one waiting attempt is as good as another');
    const running = attempt('last', { desiredState: 'running' });
    file.write({ tables: tablesOf(5, running), manager: undefined });
    const [write] = timers().filter(({ args }) => args[1] === 30_000);
    t.equal(savedVersion(), 3);
    (write!.args[0] as () => void)();
    await until('an attempt that goes on is saved', DISPATCH_WAIT, () => savedVersion() === 5);
    await file.flushed();
  });
});

t.test('an uninstallation finds the kept volumes of a locked manager', async (t) => {
  await Cluster.run(1, async (cluster) => {
    cluster.join(nodeId('a'));
    const session = await cluster.agent(nodeId('a'));
    await until('assigned', DISPATCH_WAIT, () => session.isConfirmed);
    const dir = t.testdir();
    const file = new AssignmentsFile(dir, Buffer.alloc(32), silent, () => true);
    const tables = { ...(session.tables as AssignmentTables), keptVolumes: ['rows'] };
    file.write({ tables, manager: undefined });
    await file.flushed();
    t.type(JSON.parse(readFileSync(join(dir, ASSIGNMENTS_NAME), 'utf8')).encrypted, 'string');
    t.strictSame(await savedKeptVolumes(dir), ['rows']);
  });
});
