import t from 'tap';
import { levelRefusal } from '../../../../src/control/store/core/level.ts';
import { DEFAULT_SETTINGS, VERIFY_MODES } from '../../../../src/model/backup/settings.ts';
import { type BackupEvent, configure, fitToLevel } from '../../../../src/model/backup/state.ts';
import { SeededStore } from './seeded-store.ts';

const PLAIN = { id: 'b', atMs: 1, method: 'dump', bytes: 2 } as const;
const dump = { bytes: 1, copied: [], replacedBytes: 9, serverBytes: 5, largest: [] };
const REPORTED = { ...PLAIN, dump };
const NEEDS_11 = { code: 'SWARM_UNSUPPORTED', message: /needs feature level 11/ };

const refuse = (level: number, event: BackupEvent) =>
  levelRefusal(new SeededStore(level).state, { kind: 'backup_event', event });

t.test('the report on a dump is stored only from level 11', async (t) => {
  const item = { type: 'item', run: 1, item: 'db.1' } as const;
  t.match(refuse(10, { ...item, success: REPORTED }), NEEDS_11);
  t.equal(refuse(11, { ...item, success: REPORTED }), undefined);
  t.equal(refuse(10, { ...item, success: PLAIN }), undefined);
  t.equal(refuse(10, { ...item, error: 'failed' }), undefined);
  t.strictSame(fitToLevel(REPORTED, 10), PLAIN);
  t.strictSame(fitToLevel(REPORTED, 11), REPORTED);
});

t.test('the changes during an in-place read are stored only from level 11', async (t) => {
  const success = { ...PLAIN, changes: { count: 1, examples: ['/photos/a'] } };
  const event = { type: 'item', run: 1, item: 'db.1', success } as const;
  t.match(refuse(10, event), NEEDS_11);
  t.equal(refuse(11, event), undefined);
  t.strictSame([fitToLevel(success, 10), fitToLevel(success, 11)], [PLAIN, success]);
});

t.test('the rotation and its progress need level 11', async (t) => {
  const access = { repository: '/backups', password: 'p' };
  for (const level of [10, 11])
    for (const verify of VERIFY_MODES) {
      const configuration = {
        settings: { ...DEFAULT_SETTINGS, access, verify },
        repositoryId: 'r',
        era: 0,
      };
      const refusal = levelRefusal(new SeededStore(level).state, {
        kind: 'backup_configure',
        configuration,
      });
      t.equal(refusal !== undefined, level === 10 && verify === 'rotate', `${verify} at ${level}`);
    }
  const end = { type: 'end', run: 1, items: [], isChecked: true } as const;
  const check = { part: 1, isDamaged: false };
  t.equal(refuse(10, end), undefined);
  t.match(refuse(10, { ...end, check }), NEEDS_11);
  t.equal(refuse(11, { ...end, check }), undefined);
});

t.test('results are adopted only from level 11', async (t) => {
  const event = { type: 'adopt', lastRun: 1, results: [] } as const;
  t.match(refuse(10, event), NEEDS_11);
  t.equal(refuse(11, event), undefined);
});

t.test('the evidence of a backup is stored only from level 11', async (t) => {
  const success = { ...PLAIN, readBack: { bytes: 1, skippedBytes: 1 } };
  const event = { type: 'item', run: 1, item: 'db.1', success } as const;
  t.match(refuse(10, event), NEEDS_11);
  t.equal(refuse(11, event), undefined);
  t.strictSame([fitToLevel(success, 10), fitToLevel(success, 11)], [PLAIN, success]);
});

t.test('only a new setup at level 11 splits dumps from their files', async (t) => {
  const settings = { ...DEFAULT_SETTINGS, access: { repository: '/backups', password: 'p' } };
  const older = { settings, repositoryId: 'r', era: 0 };
  const configuration = { ...older, splitsDumps: true } as const;
  const command = { kind: 'backup_configure', configuration } as const;
  t.match(levelRefusal(new SeededStore(10).state, command), NEEDS_11);
  t.equal(levelRefusal(new SeededStore(11).state, command), undefined);
  t.equal(configure(configure(undefined, older, 0), configuration, 1).splitsDumps, undefined);
  t.equal(configure(configure(undefined, configuration, 0), older, 1).splitsDumps, true);
});

t.test('the mounts that have files are stored only from level 11', async (t) => {
  const success = { ...PLAIN, filled: [{ name: 'data' }] };
  const event = { type: 'item', run: 1, item: 'db.1', success } as const;
  t.match(refuse(10, event), NEEDS_11);
  t.equal(refuse(11, event), undefined);
  t.strictSame([fitToLevel(success, 10), fitToLevel(success, 11)], [PLAIN, success]);
});

t.test('the mark on a doubtful backup is stored only from level 12', async (t) => {
  const success = { ...PLAIN, doubt: 'crashing' } as const;
  const results = [{ item: 'db.1', success }];
  for (const event of [
    { type: 'item', run: 1, item: 'db.1', success },
    { type: 'adopt', lastRun: 1, results },
  ] as const) {
    t.match(refuse(11, event), { message: /needs feature level 12/ });
    t.equal(refuse(12, event), undefined);
  }
  t.strictSame(
    [10, 11, 12].map((level) => fitToLevel(success, level)),
    [PLAIN, PLAIN, success],
  );
});
