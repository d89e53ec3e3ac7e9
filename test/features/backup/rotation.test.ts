import { chmodSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { failedBackups } from '../../../src/features/backup/core/backup-rules.ts';
import {
  describeRotation,
  findNextPart,
  formatVerification,
  isPartDue,
} from '../../../src/features/backup/core/verification.ts';
import { Maintenance } from '../../../src/features/backup/leader/maintenance.ts';
import { ROTATION_PARTS } from '../../../src/model/backup/rotation.ts';
import { type BackupSettings, DEFAULT_SETTINGS } from '../../../src/model/backup/settings.ts';
import { applyEvent, type BackupRow, configure } from '../../../src/model/backup/state.ts';
import { makeContext } from '../../health/problems/context.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { TOOLS_CACHE } from '../../support/tools.ts';
import { options, RESTIC, setUp } from './support/repository.ts';

const DAY_MS = 86_400_000;
const access = { repository: '/backups', password: 'p' };

const setUpWith = (verify: BackupSettings['verify'], old?: BackupRow, repositoryId = 'r') =>
  configure(old, { settings: { ...DEFAULT_SETTINGS, access, verify }, repositoryId, era: 0 }, 0);
const format = (row: BackupRow) => formatVerification(row.settings.verify, describeRotation(row));

function runOn(
  day: number,
  row: BackupRow,
  outcome: 'intact' | 'damaged' | 'failed' = 'intact',
  part = findNextPart(row)!,
) {
  const start = { type: 'start', previousRun: row.run, isRetry: false } as const;
  const started = applyEvent(row, start, day * DAY_MS, row.run + 1);
  const check = outcome !== 'failed' && { check: { part, isDamaged: outcome === 'damaged' } };
  const end = { type: 'end', run: started.run, items: [], isChecked: false, ...check } as const;
  return applyEvent(started, end, day * DAY_MS + 1_000, 0);
}

function completeRotation() {
  let row = setUpWith('rotate');
  for (let day = 1; day <= ROTATION_PARTS; day++) row = runOn(day, row);
  return row;
}

t.test('missed and failed runs skip no part', async (t) => {
  let row = setUpWith('rotate');
  const parts = [];
  for (let n = 1; n <= ROTATION_PARTS; n++) {
    t.match(format(row), `; ${n - 1} of 20 parts read so far`);
    row = setUpWith('rotate', runOn(3 * n - 1, row, 'failed'));
    parts.push(findNextPart(row));
    row = runOn(3 * n, row);
  }
  t.strictSame(
    parts,
    Array.from({ length: ROTATION_PARTS }, (_, n) => n + 1),
  );
  t.match(format(row), 'all data stored before 1970-01-04 00:00:00 UTC was read');
  t.equal(findNextPart(row), 1);
  t.equal(describeRotation(runOn(99, row))?.verifiedBeforeMs, 6 * DAY_MS);
  t.strictSame(runOn(99, row, 'intact', 2).rotation, row.rotation, 'a part out of turn');
  t.equal(describeRotation(setUpWith('rotate', row, 'other'))?.partsRead, 0);
});

t.test('each full run reads a part, but only in this mode', async (t) => {
  t.ok(isPartDue(setUpWith('rotate')));
  t.notOk(isPartDue({ ...setUpWith('rotate'), retry: 1 }));
  for (const mode of ['full', 'sample'] as const) {
    const row = setUpWith(mode, completeRotation());
    t.strictSame([isPartDue(row), findNextPart(row)], [false, undefined]);
  }
  t.equal(format(setUpWith('full')), 'full: each new backup is read back');
  t.match(format(setUpWith('sample')), /^sample: new backups are not read back/);
});

t.test('damage is a failure in every mode, until that part is intact', async (t) => {
  const failure = { error: 'outage', sinceMs: 0 };
  const items = [{ item: 'swarm', run: 1, isOverdue: false, failure }];
  const listProblems = (row: BackupRow) =>
    failedBackups(
      makeContext({
        backups: { run: 1, state: 'idle', items, mounts: [], rotation: describeRotation(row)! },
      }),
    );
  const damaged = runOn(22, runOn(21, completeRotation()), 'damaged');
  for (const row of [damaged, runOn(23, damaged, 'failed'), setUpWith('full', damaged)]) {
    t.equal(findNextPart(row), 2);
    t.equal(describeRotation(row)?.verifiedBeforeMs, undefined);
    t.match(format(row), /damaged/);
    t.match(listProblems(row), [
      { code: 'backup_failed', severity: 'failure', text: /repository is damaged/ },
      { text: /swarm failed/ },
    ]);
  }
  t.equal(listProblems(runOn(23, damaged)).length, 1);
});

for (const restic of [RESTIC, join(TOOLS_CACHE, 'restic/bin/restic')])
  t.test(
    `${restic === RESTIC ? "the host's" : 'the current'} restic finds a flipped bit in the part of its file`,
    { ...options(), skip: skipUnless('root', 'restic', restic) },
    async (t) => {
      const { save, repository, path, wrapRestic } = setUp(t);
      await save('sample');
      wrapRestic(`exec ${restic} "$@"`);
      const check = async (part: number) => {
        const run = { swarm: 's', era: 0, run: 2 };
        const maintenance = new Maintenance(repository, run, () => ({}), true, part);
        const hasFailed = await maintenance.perform(false).then(
          () => false,
          () => true,
        );
        return [hasFailed, maintenance.partCheck?.isDamaged];
      };
      const pack = readdirSync(join(path, 'data'), { recursive: true, encoding: 'utf8' }).find(
        (name) => name.length > 64 && readFileSync(join(path, 'data', name)).length > 50_000,
      )!;
      const file = join(path, 'data', pack);
      const bytes = readFileSync(file);
      bytes[100] = bytes[100]! ^ 1;
      chmodSync(file, 0o600);
      writeFileSync(file, bytes);
      const part = (Number.parseInt(pack.slice(0, 2), 16) % ROTATION_PARTS) + 1;
      t.strictSame(await check(part), [true, true]);
      t.strictSame(await check((part % ROTATION_PARTS) + 1), [false, false]);
      wrapRestic('echo "Fatal: connection refused" >&2; exit 1');
      t.strictSame(await check(part), [true, undefined], 'an outage is no verdict');
    },
  );
