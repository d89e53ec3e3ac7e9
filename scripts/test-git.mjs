// What the runner reads from git: the state of the tree that a result belongs to.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './setup.mjs';

const OUTPUT_BYTES_MAX = 256 * 1024 * 1024;

/** @param {string} checkout @param {string[]} args */
const git = (checkout, ...args) =>
  spawnSync('git', args, { cwd: checkout, encoding: 'utf8', maxBuffer: OUTPUT_BYTES_MAX });

/**
 * Returns HEAD and the paths that are modified, deleted or untracked; undefined outside a git checkout. This runs after
 * each test file, so it is a single command that takes no lock.
 */
export function readTree(checkout = root) {
  // Without this check git would describe a repository around the directory.
  if (!existsSync(join(checkout, '.git'))) return undefined;
  const { status, stdout } = git(
    checkout,
    ...['--no-optional-locks', 'status', '--porcelain=v2', '--branch', '--no-ahead-behind'],
    ...['--untracked-files=all', '--no-renames', '-z'],
  );
  if (status !== 0) return undefined;
  const records = stdout.split('\0');
  // The path follows seven fields in the record of a changed file, nine for an unmerged one, and none for an untracked one.
  const paths = records.flatMap(
    (record) => /^(?:1(?: \S+){7}|u(?: \S+){9}|\?) (.+)$/s.exec(record)?.[1] ?? [],
  );
  return { head: /^# branch\.oid ([^\0]+)/.exec(stdout)?.[1] ?? '', paths };
}

/** Returns HEAD for reports, with a suffix if any file is modified or untracked. @param {string} checkout */
export function readRevision(checkout) {
  const head = git(checkout, 'rev-parse', '--short=12', 'HEAD');
  if (head.status !== 0) return 'an unknown commit';
  const isClean = git(checkout, 'status', '--porcelain', '--untracked-files=normal').stdout === '';
  return head.stdout.trim() + (isClean ? '' : '-dirty');
}
