import t from 'tap';
import type { Backup } from '../../../../src/features/backup/core/catalog.ts';
import {
  chooseLatest,
  requireFilled,
  sortBackups,
  warnOfDoubts,
} from '../../../../src/features/backup/restore/core/latest-backup.ts';
import { chooseBackups } from '../../../../src/features/backup/restore/core/rebuild-plan.ts';

const data = (id: string, era: number, run: number, atMs = 0): Backup => ({
  id,
  swarm: 'one',
  era,
  run,
  atMs,
  item: 'db.1',
  method: 'files',
  bytes: 1,
  dataSnapshot: 'd',
  manifestSnapshot: 'm',
});
const state = (...args: Parameters<typeof data>): Backup => ({
  ...data(...args),
  item: 'swarm',
  method: 'state',
});

/** @param run The run of the last attempt in the managers' record, whose last success is `id`. */
function choose(backups: Backup[], era: number, id?: string, run = 0) {
  const success = { id: id ?? '', atMs: 0, method: 'files', bytes: 1 } as const;
  return chooseLatest(backups, 'db.1', era, { item: 'db.1', run, ...(id && { success }) })?.id;
}

/** The worker's clock was set back between the runs. */
const SKEWED = [data('monday', 0, 1, 9_000), data('tuesday', 0, 2, 5)];

t.test("the managers' record names the latest backup", async (t) => {
  t.equal(choose(SKEWED, 0, 'tuesday', 2), 'tuesday');
  t.equal(choose([data('unrecorded', 0, 99), ...SKEWED], 0, 'tuesday', 2), 'tuesday');
  t.equal(choose([data('copy', 500, 3), ...SKEWED], 0, 'tuesday', 2), 'tuesday');
});

t.test("without a record, the last run of the swarm's own era counts", async (t) => {
  t.equal(choose(SKEWED, 0), 'tuesday');
  t.equal(chooseLatest(SKEWED, 'db.1', 0, undefined)?.id, 'tuesday');
  t.equal(choose([data('copy', 500, 3), ...SKEWED], 0), 'tuesday');
  t.equal(choose([state('state', 0, 1)], 0), undefined);
});

t.test('in a rebuilt swarm, the repository is ahead of the record', async (t) => {
  t.equal(choose(SKEWED, 700, 'monday', 1), 'tuesday');
  t.equal(choose(SKEWED, 700, 'expired', 1), 'tuesday');
  t.equal(choose([...SKEWED, state('own', 700, 9)], 700, 'expired', 1), 'tuesday');
  t.equal(choose([...SKEWED, data('own', 700, 1)], 700, 'own', 1), 'own');
  t.equal(choose([data('resumed', 0, 2), ...SKEWED], 700, 'tuesday', 2), 'tuesday');
  t.equal(choose([data('other era', 500, 2), ...SKEWED], 700, 'tuesday', 2), 'other era');
});

t.test('an older backup never stands in for the recorded one', async (t) => {
  const gone = /the latest backup of db\.1, gone, is not in the repository/;
  t.throws(() => choose(SKEWED, 0, 'gone', 3), gone);
  t.throws(() => choose(SKEWED, 700, 'gone', 2), gone);
  t.throws(() => choose([], 0, 'gone', 3), gone);
  t.throws(() => choose([...SKEWED, state('own', 700, 1)], 700, 'gone', 1), gone);
  t.throws(() => choose([state('gone', 0, 3)], 0, 'gone', 3), gone, "another item's backup");
});

t.test('eras are ordered by their latest state, or else by their start', async (t) => {
  const order = (...backups: Backup[]) => sortBackups(backups).map(({ id }) => id);
  const copy = state('copy', 500, 9, 600);
  t.strictSame(order(copy, state('original', 0, 1, 700)), ['original', 'copy']);
  t.strictSame(order(state('original', 0, 10, 400), copy), ['copy', 'original']);
  t.strictSame(order(data('worker', 0, 10, 700), copy), ['copy', 'worker']);
  t.strictSame(order(copy, data('stateless', 800, 1)), ['stateless', 'copy']);
  t.strictSame(order(state('tie', 0, 10, 600), copy), ['copy', 'tie']);
});

t.test('a rebuild chooses by run, whatever the clocks say', async (t) => {
  const states = [state('first', 0, 1, 900), state('second', 0, 2, 800)];
  const { state: chosen, items } = chooseBackups([...states, ...SKEWED], undefined);
  t.strictSame([chosen.id, items.get('db.1')?.id], ['second', 'tuesday']);
  const copy = [state('copy', 500, 3, 600), data('own', 500, 3), state('later', 500, 4, 700)];
  t.equal(chooseBackups([...states, ...SKEWED, ...copy], 'copy').items.get('db.1')?.id, 'own');
});

t.test('a backup in which a restored mount had become empty is no default', async (t) => {
  const check = (name: string) => () =>
    requireFilled(
      data('new', 0, 2),
      [{ name, source: `/${name}` }],
      [{ name: 'full' }, { name: 'emptied', backup: 'old' }],
    );
  t.throws(check('emptied'), /^\/emptied had become empty .*--backup old db\.1.*--backup new /);
  t.doesNotThrow(check('full'));
  t.doesNotThrow(check('always-empty'));
});

t.test("a crashing program's backup is the default only if there is no other", async (t) => {
  const good = data('good', 0, 1);
  const broken: Backup = { ...data('broken', 0, 2), doubt: 'crashing' };
  const stopped: Backup = { ...data('stopped', 0, 2), doubt: 'undumped' };
  for (const [backups, id] of [
    [[good, broken], 'good'],
    [[broken], 'broken'],
    [[good, stopped], 'stopped'],
  ] as const) {
    t.equal(choose([...backups], 0, backups.at(-1)?.id, 2), id);
    t.equal(chooseBackups([state('s', 0, 2), ...backups], undefined).items.get('db.1')?.id, id);
  }
  t.match(warnOfDoubts([good, broken], good, 0), [/newer .* crashing: --backup broken/]);
  t.match(warnOfDoubts([good, stopped], stopped, 0), [/instead of a dump.*--backup good/]);
  t.strictSame(warnOfDoubts([good], good, 0), []);
});
