// Records which commit was built, for src/base/io/build-info.ts.
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** `git archive` replaces this with hash and time of the commit: see .gitattributes. */
const ARCHIVED = '$Format:%H %ct$';

/** @param {string} root */
function lastCommit(root) {
  // Without this check git would answer for a repository around the folder.
  if (!existsSync(join(root, '.git'))) return ARCHIVED;
  const args = ['log', '-1', '--no-show-signature', '--format=%H %ct'];
  return spawnSync('git', args, { cwd: root, encoding: 'utf8' }).stdout ?? '';
}

/** @param {string} root A checkout with a `dist` folder. */
export function writeBuildInfo(root) {
  const [, commit = '', seconds = 0] = /^([0-9a-f]{7})\w+ (\d+)/.exec(lastCommit(root)) ?? [];
  const text = `${JSON.stringify({ commit, builtAtMs: Number(seconds) * 1000 })}\n`;
  const path = join(root, 'dist/build-info.json');
  if (existsSync(path) && readFileSync(path, 'utf8') === text) return;
  writeFileSync(`${path}.partial`, text);
  renameSync(`${path}.partial`, path);
}
