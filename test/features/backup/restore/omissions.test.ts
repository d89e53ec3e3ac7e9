import t from 'tap';
import {
  explainIncomplete,
  selectSources,
} from '../../../../src/features/backup/restore/core/omissions.ts';

const ROWS = { name: 'rows', source: 'rows', target: '/db' };
const PHOTOS = { name: '_srv', source: '/srv', target: '/app/photos' };
const SAVED = [ROWS, PHOTOS];

t.test('a saved mount without a match fails the restore, unless it is excluded', async (t) => {
  const explain = (excluded: string[], labelled?: string[]) =>
    explainIncomplete(selectSources(SAVED, [ROWS], excluded, labelled).omitted);
  t.match(explain([]), /without \/srv: .*--exclude/);
  t.match(explain([], ['/db']), /without \/srv/);
  for (const name of ['/srv', '/app/photos', '/app/']) t.equal(explain([name]), undefined, name);
  t.equal(explain([], ['/app']), undefined);
  t.strictSame(selectSources(SAVED, SAVED, []).omitted, []);
});

t.test('an excluded mount is named, and left alone', async (t) => {
  const renamed = { ...ROWS, source: 'new' };
  for (const name of ['rows', 'new', '/db']) {
    const { sources, omitted } = selectSources(SAVED, [renamed, PHOTOS], [name]);
    t.strictSame([sources, omitted], [[PHOTOS], [{ source: 'rows', cause: 'excluded' }]], name);
  }
  t.has(selectSources(SAVED, SAVED, [], ['/db']), { sources: SAVED, optional: ['rows'] });
  t.has(selectSources(SAVED, SAVED, ['/srv/usb/']), {
    sources: SAVED,
    excludedMounts: ['/srv/usb'],
  });
  for (const name of ['row', '/d', '/db/table', '/srv2'])
    t.throws(() => selectSources(SAVED, SAVED, [name]), /no mount in the backup: .* rows, \/srv/);
});

t.test('a mount that a dump has not filled fails the restore only if it had files', async (t) => {
  t.equal(explainIncomplete([{ source: 'a', cause: 'empty' }]), undefined);
  for (const cause of ['undumped', 'unwritable'] as const)
    t.match(explainIncomplete([{ source: 'a', cause }]), /without a/);
});
