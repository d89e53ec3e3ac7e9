import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import {
  compareSources,
  listEmptyWarnings,
  listHeldBackups,
  listLastFilled,
} from '../../../src/features/backup/core/vanished-data.ts';
import { locateSource } from '../../../src/features/backup/node/locate-source.ts';
import { surveySources } from '../../../src/features/backup/node/survey-sources.ts';
import { MountDisks } from '../../../src/features/volumes/storage/mount-disks.ts';
import type { Success } from '../../../src/model/backup/state.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { run } from '../../support/run.ts';

const SOURCE = { name: '_a', source: '/mnt/a' };
const disks = (...mounted: string[]) => new Set(mounted);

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

t.test('an empty mount without the disk of its last backup fails', async (t) => {
  const compare = (isEmpty: boolean, facts = disks()) =>
    compareSources([{ ...SOURCE, isEmpty }], [{ name: '_a', disk: '/mnt', backup: 'b' }], facts);
  t.throws(() => compare(true), /disk at \/mnt, which is not mounted.*create a file/);
  t.strictSame(compare(false), [{ name: '_a' }]);
  t.match(compare(true, disks('/mnt')), [{ backup: 'b' }]);
});

t.test('a node notices that a disk was unmounted', { skip: skipUnless('root') }, async (t) => {
  const path = makeTempDir('shoal-disk-');
  const sources = [{ ...SOURCE, path }];
  const filled = [{ name: '_a', disk: path }];
  const config = { dataDir: makeTempDir('shoal-disk-'), hostname: 'a' };
  const check = () => locateSource(config, 'db.1', SOURCE);
  run('mount', '-t', 'tmpfs', 'tmpfs', path);
  try {
    mkdirSync(join(path, 'lost+found'));
    t.strictSame(await surveySources(sources, []), []);
    writeFileSync(join(path, 'rows'), '');
    t.strictSame(await surveySources(sources, []), filled);
    await new MountDisks(config.dataDir).record(SOURCE.source, path);
    await check();
  } finally {
    run('umount', '-l', path);
  }
  await t.rejects(surveySources(sources, filled), /is not mounted/);
  writeFileSync(join(path, 'new database'), '');
  await t.rejects(check(), /is not mounted: mount it; .* 'shoal volume pin db\.1 a'/);
  await new MountDisks(config.dataDir).forget([SOURCE.source]);
  await t.resolves(check());
});
