import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  compareSources,
  listEmptyWarnings,
  listHeldBackups,
  listLastFilled,
} from '../../../src/features/backup/core/vanished-data.js';
import { surveySources } from '../../../src/features/backup/node/survey-sources.js';
import type { Success } from '../../../src/model/backup/state.js';
import { makeTempDir } from '../../support/cleanup/index.js';
import { skipUnless } from '../../support/prerequisites.js';
import { run } from '../../support/run.js';

const SOURCE = { name: '_a', source: '/mnt/a' };
const disks = (mounted: string[] = [], configured: string[] = []) => ({
  mounted: new Set(mounted),
  configured: new Set(configured),
});

t.test('the last backup with files is named and held while a mount is empty', async (t) => {
  let success: Success | undefined;
  for (const [id, isEmpty, held] of [
    ['b1', true, []],
    ['b2', false, []],
    ['b3', true, ['b2']],
    ['b4', true, ['b2']],
    ['b5', false, []],
  ] as const) {
    const filled = compareSources([{ ...SOURCE, isEmpty }], listLastFilled(success), disks());
    success = { id, atMs: 0, method: 'files', bytes: 0, filled };
    t.strictSame(listHeldBackups([{ item: 'db.1', run: 1, success }]), held);
    t.strictSame(
      listEmptyWarnings([SOURCE], success).map((text) => text.split('--backup ')[1]),
      held,
    );
  }
});

t.test('a missing disk fails the backup, but data may move off a disk', async (t) => {
  const compare = (isEmpty: boolean, facts = disks()) =>
    compareSources([{ ...SOURCE, isEmpty }], [{ name: '_a', disk: '/mnt', backup: 'b' }], facts);
  t.throws(() => compare(true), /disk at \/mnt, which is not mounted.*create a file/);
  t.throws(() => compare(false, disks([], ['/mnt'])), /not mounted.*fstab/);
  t.strictSame(compare(false), [{ name: '_a' }]);
  t.match(compare(true, disks(['/mnt'], ['/mnt'])), [{ backup: 'b' }]);
});

t.test('a node notices that a disk was unmounted', { skip: skipUnless('root') }, async (t) => {
  const path = makeTempDir('shoal-disk-');
  const sources = [{ ...SOURCE, path }];
  const filled = [{ name: '_a', disk: path }];
  run('mount', '-t', 'tmpfs', 'tmpfs', path);
  try {
    mkdirSync(join(path, 'lost+found'));
    t.strictSame(await surveySources(sources, []), []);
    writeFileSync(join(path, 'rows'), '');
    t.strictSame(await surveySources(sources, []), filled);
  } finally {
    run('umount', '-l', path);
  }
  await t.rejects(surveySources(sources, filled), /is not mounted/);
});
