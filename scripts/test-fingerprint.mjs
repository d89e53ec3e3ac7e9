// Identifies the state for which a test result is valid: the commit, the uncommitted changes and the environment.
import { createHash, randomUUID } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { readTree } from './test-git.mjs';

/** The variables that make a test run other cases. */
const SETTING =
  /^(SHOAL_(E2E|EXAMPLE|CONSISTENCY|BACKUP)_.*|SHOAL_TEST_(HOSTS|PROBLEMS|IMAGE|OLD_.*)|SEED|SIM_SEEDS|FUZZ_FACTOR|TAP_(GREP|ONLY|INVERT))$/;
/** A larger file, such as a core dump, counts by its modification time: it would be read again after each test file. */
const CONTENT_BYTES_MAX = 4 * 1024 * 1024;
/** Without git a change cannot be detected, so a result is valid only in the process that recorded it. */
const THIS_RUN = randomUUID();

/** @param {string} path */
function readContent(path) {
  try {
    const stats = statSync(path);
    if (!stats.isFile()) return 'no file';
    if (stats.size > CONTENT_BYTES_MAX) return String(stats.mtimeMs);
    return `${stats.mode} ${readFileSync(path, 'base64')}`;
  } catch {
    return 'deleted';
  }
}

/** Digests some files, the Node version and the settings. @param {string} checkout @param {readonly string[]} paths */
export function digestInputs(checkout, paths, env = process.env) {
  const settings = Object.entries(env).filter(([name]) => SETTING.test(name));
  const hash = createHash('sha256').update(JSON.stringify([process.version, settings.sort()]));
  for (const path of [...new Set(paths)].sort())
    hash.update(`\0${path}\0${readContent(resolve(checkout, path))}`);
  return hash.digest('hex').slice(0, 20);
}

/** @param {string} checkout */
export function readFingerprint(checkout, env = process.env) {
  const tree = readTree(checkout);
  return tree ? `${tree.head} ${digestInputs(checkout, tree.paths, env)}` : THIS_RUN;
}
