// Times a new user's first command in a fresh clone, with no npm cache and no object cache.
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readBuildInfo } from '../../src/base/io/build-info.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { makeTempDir } from '../../test/support/cleanup/index.ts';
import { endedChildrenCpuMs } from '../../test/support/proc.ts';
import { execute, outputOf, run, tryRun } from '../../test/support/run.ts';
import type { Build } from '../support/other-build.ts';

const COMMANDS = { 'first-run': ['npm', 'run', 'lab', '--', 'up'], install: ['./install.sh'] };
export type FirstCommand = keyof typeof COMMANDS;

export interface Timing {
  readonly wallSeconds: number;
  /** Excludes the lab's agents, which are still running. */
  readonly cpuSeconds: number;
  readonly packages: number;
}

const TIMEOUT_MS = 20 * 60_000;
/** Read before the benchmark removes the variable: npm may need these certificates to reach its registry. */
const EXTRA_CERTIFICATES = process.env['NODE_EXTRA_CA_CERTS'];

export function findCommit({ dir }: Build): string {
  const { commit } = readBuildInfo(dir);
  if (tryRun('git', '-C', packageRoot(), 'cat-file', '-e', `${commit}^{commit}`)) return commit;
  throw new Error(
    `${dir} was built from commit '${commit}', which this repository lacks: fetch it`,
  );
}

export async function timeInFreshClone(command: FirstCommand, commit: string): Promise<Timing> {
  const dir = makeTempDir('shoal-clone-');
  const clone = join(dir, 'shoal');
  const inherited = Object.keys(process.env).filter((name) =>
    /^(SHOAL_|npm_config_cache$)/i.test(name),
  );
  const inClone = [
    ...['env', '-C', clone, ...inherited.flatMap((name) => ['-u', name])],
    `npm_config_cache=${join(dir, 'npm-cache')}`,
    `SHOAL_PREFIX=${join(dir, 'prefix')}`,
    ...(EXTRA_CERTIFICATES ? [`NODE_EXTRA_CA_CERTS=${EXTRA_CERTIFICATES}`] : []),
  ];
  try {
    run('git', 'clone', '--quiet', '--shared', '--no-checkout', packageRoot(), clone);
    run('git', '-C', clone, 'checkout', '--quiet', '--detach', commit);
    const [startMs, startCpuMs] = [performance.now(), endedChildrenCpuMs()];
    await outputOf([...inClone, ...COMMANDS[command]], { timeoutMs: TIMEOUT_MS });
    const wallSeconds = (performance.now() - startMs) / 1000;
    const cpuSeconds = (endedChildrenCpuMs() - startCpuMs) / 1000;
    // A failed compilation is only a warning, and would look like a fast build.
    if (!existsSync(join(clone, 'build/shoal-native.node')))
      throw new Error(`${commit} did not build its native drivers: check that g++ is installed`);
    const installed = JSON.parse(
      readFileSync(join(clone, 'node_modules/.package-lock.json'), 'utf8'),
    );
    return { wallSeconds, cpuSeconds, packages: Object.keys(installed.packages).length };
  } finally {
    if (existsSync(join(clone, '.shoal/lab')))
      await execute([...inClone, 'bin/shoal', 'lab', 'down']);
    rmSync(dir, { recursive: true, force: true });
  }
}
