/** A directory repository that the host's restic opens, without an agent. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { Repository } from '../../../../src/features/backup/restic/repository.ts';
import type { RepositoryAccess } from '../../../../src/model/backup/settings.ts';
import { makeTempDir } from '../../../support/cleanup/index.ts';
import { findProgram, skipUnless } from '../../../support/prerequisites.ts';
import { createCheapRepository } from '../../../support/restic.ts';
import { run } from '../../../support/run.ts';
import { useRunDir } from '../../../support/run-directory.ts';

export const options = () => ({ skip: skipUnless('root', 'restic'), timeout: 180_000 });
export const RESTIC = findProgram('restic') ?? '';
export const MANIFEST = { schema: 1, hostname: 'node1', nodeId: 'n1' } as const;

/** @param size Puts the repository on a filesystem of this size. */
export function setUp(t: Test, size?: string) {
  const dataDir = makeTempDir('shoal-backup-');
  useRunDir(t, dataDir);
  const [path, source] = [join(dataDir, "it's $here"), join(dataDir, 'source')];
  if (size !== undefined) {
    mkdirSync(path);
    run('mount', '-t', 'tmpfs', '-o', `size=${size}`, 'tmpfs', path);
    t.teardown(() => void run('umount', '-l', path));
  }
  createCheapRepository(path, 'password');
  mkdirSync(source);
  writeFileSync(join(source, 'file'), randomBytes(50_000), { mode: 0o640 });
  const stop = new AbortController();
  const open = (access: Partial<RepositoryAccess> = {}, lockWaitMs?: number) =>
    new Repository(
      { config: { dataDir }, engine: undefined },
      { repository: path, password: 'password', ...access },
      stop.signal,
      lockWaitMs,
    );
  const repository = open();
  return {
    path,
    source,
    stop,
    repository,
    open,
    locks: () => readdirSync(join(path, 'locks')).filter((name) => name.length === 64),
    save: (verify: 'full' | 'sample' | 'rotate' = 'full', runNumber = 1) =>
      repository.save(
        { swarm: 's', era: 0, run: runNumber, verify, rehearses: verify === 'rotate' },
        { item: 'db.1', method: 'files', atMs: 1, bytes: 1 },
        source,
        MANIFEST,
      ),
    /** Replaces restic, or another program, in `PATH` by a script. */
    wrapRestic(script: string, program = 'restic') {
      const { PATH } = process.env;
      writeFileSync(join(dataDir, program), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
      process.env['PATH'] = `${dataDir}:${PATH}`;
      t.teardown(() => Object.assign(process.env, { PATH }));
    },
  };
}
