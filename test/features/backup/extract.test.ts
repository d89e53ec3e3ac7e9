import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { exactly } from '../../support/exactly.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { run } from '../../support/run.ts';
import { TOOLS_CACHE } from '../../support/tools.ts';
import { createFileKinds, describeTree, FILE_TOOLS } from './support/file-kinds.ts';
import { options, RESTIC, setUp } from './support/repository.ts';

const CURRENT = join(TOOLS_CACHE, 'restic/bin/restic');
const needing = (restic: string) => ({
  ...options(),
  skip: skipUnless('root', 'restic', restic, ...FILE_TOOLS),
});
const without = (capability: string) => `setpriv --bounding-set=-${capability} --inh-caps=-all`;

async function saveFileKinds(t: Test) {
  const bed = setUp(t);
  createFileKinds(bed.source);
  await bed.save();
  const [backup] = await bed.repository.list();
  if (backup === undefined) throw new Error('the backup is not listed');
  const target = makeTempDir('shoal-backup-');
  return { ...bed, target, extract: (path = target) => bed.repository.extract(backup, path) };
}

t.test(
  "the host's restic restores every kind of file and attribute",
  needing('restic'),
  async (t) => {
    const { extract, source, target } = await saveFileKinds(t);
    t.strictSame(await extract(), []);
    t.strictSame(describeTree(target), describeTree(source));
  },
);

t.test(
  'a device that cannot be created is named, and the rest is restored',
  needing('restic'),
  async (t) => {
    const { extract, source, target, wrapRestic } = await saveFileKinds(t);
    wrapRestic(`exec ${without('mknod')} ${RESTIC} "$@"`);
    t.match(await extract(), exactly([/\/block .*not permitted/, /\/character .*not permitted/]));
    t.notOk(existsSync(join(target, 'block')));
    t.ok(readFileSync(join(target, 'file')).equals(readFileSync(join(source, 'file'))));
  },
);

t.test(
  'missing content fails the restore, with the file and the cause',
  needing('restic'),
  async (t) => {
    const { extract, target } = await saveFileKinds(t);
    const small = join(target, 'small');
    mkdirSync(small);
    run('mount', '-t', 'tmpfs', '-o', 'size=16k', 'tmpfs', small);
    try {
      await t.rejects(
        extract(small),
        /cannot restore \/(file|sparse|line|private).*no space left/s,
      );
    } finally {
      run('umount', small);
    }
  },
);

t.test(
  'an attribute that cannot be set is named, and the content is still verified',
  needing(CURRENT),
  async (t) => {
    const { extract, target, wrapRestic } = await saveFileKinds(t);
    const damage = join(target, 'damage');
    wrapRestic(`case "$*" in *--dry-run*) [ ! -d ${damage} ] || echo more >>file; esac
exec ${without('sys_admin')} ${CURRENT} "$@"`);
    t.match(
      await extract(),
      exactly(
        ['file', 'hardlink', 'private'].map(
          (name) => new RegExp(`^the attribute \\S+ of /${name}, .*\\(operation not permitted\\)$`),
        ),
      ),
    );
    mkdirSync(damage);
    await t.rejects(extract(damage), /differ from the backup/);
  },
);
