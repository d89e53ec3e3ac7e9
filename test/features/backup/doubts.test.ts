import t from 'tap';
import { findDoubt } from '../../../src/features/backup/core/doubts.ts';
import { planReplicas } from '../../../src/features/backup/core/replicas.ts';
import type { TaskObject, TaskState } from '../../../src/model/service-model.ts';
import { buildSwarm, PINNED, runningTask } from './support/swarm.ts';

const NOW_MS = 1_000_000;
const DUMP = { 'shoal.backup.dump': 'pg_dump' };

/** @param history `STATE:SECONDS` for each task, oldest first. */
function judge(history: string, labels = {}) {
  const tasks = history
    .split(' ')
    .filter(Boolean)
    .map((text, createdAtMs): TaskObject => {
      const [state, seconds] = text.split(':');
      return {
        ...runningTask('a', 1, { state: state as TaskState }),
        createdAtMs,
        ...(seconds && { runningAtMs: NOW_MS - Number(seconds) * 1000 }),
        ...(state !== 'running' && state !== 'ready' && { endedAtMs: NOW_MS }),
      };
    });
  const swarm = buildSwarm({ labels: { ...PINNED, ...labels }, tasks });
  return findDoubt(swarm, planReplicas(swarm, [])[0]!, NOW_MS);
}

t.test('a copy is marked while its program keeps crashing', async (t) => {
  for (const history of [
    'failed:2 failed:2 ready',
    'shutdown:900 failed failed',
    'failed:9 failed:9 running:12',
    'failed:2 failed:2 rejected',
  ])
    t.equal(judge(history), 'crashing', history);
  for (const history of [
    '',
    'failed:2 ready',
    'failed:2 failed:2 running:6',
    'failed:600 failed:600 ready',
    'failed:2 failed:2 shutdown:900',
    'complete:2 complete:2',
    'rejected rejected',
  ])
    t.equal(judge(history), undefined, history);
});

t.test('a fallback from the dump is marked, and a dump is not', async (t) => {
  t.equal(judge('', DUMP), 'undumped');
  t.equal(judge('failed:2 failed:2 ready', DUMP), 'crashing');
  t.equal(judge('failed:2 failed:2 running:1', DUMP), undefined);
});
