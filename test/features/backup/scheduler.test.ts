import { mock } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import t from 'tap';
import type { AgentParts } from '../../../src/agent/swarm/node-feature.ts';
import { startScheduler } from '../../../src/features/backup/leader/scheduler.ts';
import { DEFAULT_SETTINGS } from '../../../src/model/backup/settings.ts';
import { type BackupEvent, configure } from '../../../src/model/backup/state.ts';

const DAY_MS = 86_400_000;
const TICK_MS = 2_000;

t.test('a rebuilt swarm starts no due backup until its label is removed', async (t) => {
  const settings = { ...DEFAULT_SETTINGS, access: { repository: '/unused', password: 'unused' } };
  const row = configure(undefined, { settings, repositoryId: 'r', era: 0 }, 0);
  const spec = { labels: { 'shoal.rebuilt': 'true' } as object };
  const proposed: string[] = [];
  const group = {
    member: { era: 0 },
    nowMs: () => DAY_MS,
    replica: { status: { role: 'leader' }, state: { row: () => row } },
    propose: async ({ event }: { event: BackupEvent }) => proposed.push(event.type),
  };
  const manager = { group, cluster: () => ({ spec }), fresh: async () => undefined };
  mock.timers.enable({ apis: ['setInterval'] });
  t.teardown(() => mock.timers.reset());
  t.teardown(startScheduler({ node: { active: { manager } } } as unknown as AgentParts));
  const tick = async () => {
    mock.timers.tick(TICK_MS);
    await settle();
    return proposed;
  };
  t.strictSame(await tick(), []);
  spec.labels = {};
  t.strictSame(await tick(), ['start']);
});
