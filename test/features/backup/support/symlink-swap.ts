import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { InPlaceRead } from '../../../../src/features/backup/node/in-place.ts';
import type { Repository } from '../../../../src/features/backup/restic/repository.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { run } from '../../../support/run.ts';
import { MANIFEST } from './repository.ts';

/** Call it before starting an engine, which sees no later mounts. */
export function createSwapSource(t: Test): string {
  const source = makeTempDir('shoal-swap-');
  mkdirSync(join(source, 'sub'));
  run('mount', '-t', 'tmpfs', 'tmpfs', join(source, 'sub'));
  t.teardown(() => void run('umount', '-l', join(source, 'sub')));
  writeFileSync(join(source, 'own'), 'own');
  return source;
}

/**
 * Replaces a directory with a symlink after its file was selected for an in-place read, in a source and in a submount.
 *
 * @param outside The repository's directory, whose file `config` restic can see.
 */
export async function checkSymlinkSwap(
  t: Test,
  repository: Repository,
  outside: string,
  source = createSwapSource(t),
) {
  const swapped = ['a', 'sub/a'];
  for (const name of swapped) mkdirSync(join(source, name, 'config'), { recursive: true });
  const paths = ['own', ...swapped.map((name) => `${name}/config`)];
  const read = new InPlaceRead([{ name: 'v', source, path: source, paths }]);
  const save = async () => {
    const { bytes } = await repository.saveLive(
      { swarm: 's', era: 0, run: 9, verify: 'sample' },
      { item: 'db.1', method: 'files', atMs: 0, bytes: 0 },
      await read.attach(makeTempDir('shoal-root-')),
      async ({ fileBytes }) => ({ bytes: fileBytes, manifest: MANIFEST }),
    );
    return bytes;
  };
  t.equal(await save(), 3);
  for (const name of swapped) {
    rmSync(join(source, name), { recursive: true });
    symlinkSync(outside, join(source, name));
    await t.rejects(save(), /too many levels of symbolic links/, `restic does not follow ${name}`);
    await t.rejects(read.survey(new AbortController().signal), /config was removed during/);
    rmSync(join(source, name));
    mkdirSync(join(source, name, 'config'), { recursive: true });
  }
}
