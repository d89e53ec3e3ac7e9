import t from 'tap';
import type { Backup } from '../../../src/features/backup/core/catalog.ts';
import { mayBeInherited } from '../../../src/features/backup/core/schedule.ts';
import { findInheritedResults } from '../../../src/features/backup/leader/inherited.ts';
import { manifestSchema } from '../../../src/features/backup/wire/manifest.ts';
import { DEFAULT_SETTINGS } from '../../../src/model/backup/settings.ts';
import { applyEvent, type BackupRow, configure } from '../../../src/model/backup/state.ts';

const settings = { ...DEFAULT_SETTINGS, access: { repository: '/backups', password: 'p' } };
const configured = configure(undefined, { settings, repositoryId: 'r', era: 0 }, 0);
const start = (row: BackupRow, run: number) =>
  applyEvent(row, { type: 'start', previousRun: row.run, isRetry: false }, 10, run);
/** The row in the state of run 5, and after that state was restored. */
const captured = start(configured, 5);
const restored = applyEvent(captured, { type: 'hold', era: 100, ms: 1 }, 20, 0);

const backup = (item: string, run: number, swarm = 's'): Backup => ({
  ...{ id: `${item}@${run}`, swarm, era: 0, run, item, atMs: run, bytes: 1 },
  ...{ method: item === 'swarm' ? 'state' : 'files', dataSnapshot: '', manifestSnapshot: '' },
});
const RUN_5 = [backup('swarm', 5), backup('db.1', 5), backup('gone.1', 5)];

function find(backups: Backup[], row = restored, unreadable = '') {
  const readManifest = async ({ id }: { id: string }) => {
    if (id === unreadable) throw new Error('damaged');
    return (id.startsWith('swarm') ? {} : { replica: { sources: [{ source: 'data' }] } }) as never;
  };
  const repository = { list: async () => backups, readManifest };
  return findInheritedResults(repository, row, 's', ['swarm', 'db.1', 'new.1']);
}
const findIds = async (...args: Parameters<typeof find>) =>
  (await find(...args)).map(({ success }) => success.id);

t.test('a restored state gets the results of its own run', async (t) => {
  t.strictSame([configured, captured, restored].map(mayBeInherited), [false, false, true]);
  const event = { type: 'adopt', lastRun: 5, results: await find(RUN_5) } as const;
  const row = applyEvent(restored, event, 30, 0);
  t.strictSame(row.items, [
    { item: 'swarm', run: 5, success: { id: 'swarm@5', atMs: 5, method: 'state', bytes: 1 } },
    {
      item: 'db.1',
      run: 5,
      success: { id: 'db.1@5', atMs: 5, method: 'files', bytes: 1, sources: ['data'] },
    },
  ]);
  t.notOk(mayBeInherited(row));
  t.strictSame(await find(RUN_5, row), []);
  for (const other of [captured, configured, { ...restored, run: 6 }])
    t.equal(applyEvent(other, event, 30, 0), other, 'an outdated event changes nothing');
});

t.test('only the backups that a rebuild chooses are adopted', async (t) => {
  const retried = [...RUN_5, backup('db.1', 7)];
  t.strictSame(await findIds(retried), ['swarm@5', 'db.1@7']);
  t.strictSame(await findIds([...retried, backup('swarm', 7)]), ['swarm@5', 'db.1@5']);
  t.strictSame(await findIds([...RUN_5, backup('new.1', 5, 'other')]), ['swarm@5', 'db.1@5']);
  t.strictSame(await findIds(RUN_5, restored, 'db.1@5'), ['swarm@5']);
  t.strictSame(await findIds(RUN_5, { ...restored, era: 0 }), [], 'a cancelled run of this era');
  t.strictSame(await findIds(RUN_5, { ...restored, run: 6 }), []);
});

t.test('an adopted result has the reports that its warnings depend on', async (t) => {
  const reports = {
    dump: { bytes: 9, copied: ['data/keys'], replacedBytes: 9, serverBytes: 0, largest: [] },
    filled: [{ name: 'data', disk: '/srv', backup: 'db.1@3' }],
    changes: { count: 1, examples: ['/data/log'] },
    readBack: { bytes: 9, skippedBytes: 0 },
  };
  const manifest = manifestSchema.parse({ schema: 1, hostname: 'a', nodeId: 'a', ...reports });
  const repository = { list: async () => RUN_5, readManifest: async () => manifest };
  const [result] = await findInheritedResults(repository, restored, 's', ['db.1']);
  t.strictSame(result?.success, { id: 'db.1@5', atMs: 5, method: 'files', bytes: 1, ...reports });
});
