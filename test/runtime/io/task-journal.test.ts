import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { mock } from 'node:test';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.ts';
import type { TaskStatus } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import { TaskJournal } from '../../../src/runtime/io/task-journal.ts';

t.test('waits for the disk only while it has the only record of an end', async (t) => {
  const syncs = t.capture(fs, 'fsyncSync', fs.fsyncSync);
  syncBuiltinESMExports();
  const statuses = new Map<TaskId, TaskStatus>();
  const journal = new TaskJournal(join(t.testdir(), 'tasks.json'), statuses, silentLogger);
  const isSynced = (id: string, status: TaskStatus) => {
    statuses.set(id as TaskId, status);
    journal.touch();
    journal.flush();
    t.strictSame(journal.read(), statuses);
    return syncs().length > 0;
  };
  const running: TaskStatus = { state: 'running', atMs: 1, message: 'started' };
  const complete: TaskStatus = { state: 'complete', atMs: 2, message: 'finished' };
  t.equal(isSynced('a', running), false);
  journal.acknowledge(running);
  t.equal(isSynced('a', complete), true);
  t.equal(isSynced('b', running), true, 'a later write must not lose the end');
  journal.acknowledge(complete);
  t.equal(isSynced('c', running), false);
});

t.test('an attempt of a crash loop is saved unless the managers have its end', async (t) => {
  mock.timers.enable({ apis: ['setTimeout'] });
  t.teardown(() => mock.timers.reset());
  const path = join(t.testdir(), 'tasks.json');
  const [id, statuses] = ['a' as TaskId, new Map<TaskId, TaskStatus>()];
  const journal = new TaskJournal(path, statuses, silentLogger);
  for (const [state, isAcknowledged, isSaved] of [
    ['ready', true, false],
    ['running', true, true],
    ['failed', false, true],
    ['failed', true, false],
  ] as const) {
    fs.rmSync(path, { force: true });
    const status = { state, atMs: 1, message: state };
    statuses.set(id, status);
    journal.touchAttempt(id);
    if (isAcknowledged) journal.acknowledge(status);
    for (const ms of [1_500, 200]) mock.timers.tick(ms);
    t.equal(fs.existsSync(path), isSaved, `${state}, acknowledged: ${isAcknowledged}`);
  }
  journal.touchAttempt(id);
  journal.flush();
  t.ok(fs.existsSync(path), 'an agent that stops saves all');
});
