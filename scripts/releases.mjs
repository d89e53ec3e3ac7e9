import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { listNeededReleases } from './suites.mjs';
import { TOOLS_CACHE } from './tool-paths.mjs';

/** The usual time to install and build one release. */
const BUILD_SECONDS = 60;

/**
 * Builds the releases that these test files run. A build inside a test would use up the time limits of the labs beside it.
 * A release never changes, so the clones on one machine share its build through the directory of the test tools.
 *
 * @param {readonly string[]} files
 * @param {(release: string, seconds: number) => boolean} [mayBuild] Asked before each build, with its expected duration.
 * @returns {Promise<string[]>} The files that need a release whose build was declined.
 */
export async function buildReleases(files, mayBuild = () => true) {
  const releases = [...new Set(files.flatMap(listNeededReleases))];
  if (releases.length === 0) return [];
  const recipe = new URL('../dist/test/chaos/released.js', import.meta.url);
  const { buildReleased, findReleasedDir, hasReleasedSource } = await import(recipe.href);
  const key = createHash('sha256')
    .update(readFileSync(recipe))
    .update(process.version)
    .digest('hex');
  const declined = new Set();
  for (const release of releases.filter(hasReleasedSource)) {
    const cached = join(TOOLS_CACHE, `shoal-${release}-${key.slice(0, 12)}`);
    copyOnce(cached, findReleasedDir(release));
    if (!existsSync(findReleasedDir(release))) {
      if (!mayBuild(release, BUILD_SECONDS)) {
        declined.add(release);
        continue;
      }
      console.log(`building release ${release}`);
    }
    const built = buildReleased(release);
    if (existsSync(TOOLS_CACHE)) copyOnce(built, cached);
  }
  return files.filter((file) => listNeededReleases(file).some((release) => declined.has(release)));
}

/** Best effort: the target appears complete or not at all. @param {string} from @param {string} to */
function copyOnce(from, to) {
  if (!existsSync(from) || existsSync(to)) return;
  const partial = `${to}.${process.pid}`;
  mkdirSync(dirname(to), { recursive: true });
  const isCopied = spawnSync('cp', ['-a', from, partial]).status === 0;
  if (isCopied && !existsSync(to)) renameSync(partial, to);
  else rmSync(partial, { recursive: true, force: true });
}
