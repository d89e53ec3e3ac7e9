import t from 'tap';
import { convertBackupRow, dropSavesShares } from '../../src/migrate/feature-rows.ts';
import { DEFAULT_SETTINGS } from '../../src/model/backup/settings.ts';
import { configure } from '../../src/model/backup/state.ts';
import { buildSwarm } from '../features/backup/support/swarm.ts';

t.test('the backup row loses only its mark of the layout', async (t) => {
  const settings = { ...DEFAULT_SETTINGS, access: { repository: '/srv/repo', password: 'x' } };
  const row = configure(undefined, { settings, repositoryId: 'a', era: 1 }, 5);
  t.strictSame(convertBackupRow({ ...row, splitsDumps: true }), row);
  t.equal(convertBackupRow(row), row);
});

t.test('a service loses only its mark for shared storage', async (t) => {
  const service = buildSwarm({ labels: { 'shoal.backup.shared': 'false' } }).services()[0]!;
  t.strictSame(dropSavesShares({ ...service, savesShares: true }), service);
  t.equal(dropSavesShares(service), service);
});
