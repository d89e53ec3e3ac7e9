// What the runner reads from git: the changes that select tests, and the commit that seeds their rotation.
import { spawnSync } from 'node:child_process';
import { root } from './setup.mjs';

const OUTPUT_BYTES_MAX = 256 * 1024 * 1024;

/** @param {string} checkout @param {string[]} args */
const git = (checkout, ...args) =>
  spawnSync('git', args, { cwd: checkout, encoding: 'utf8', maxBuffer: OUTPUT_BYTES_MAX });

/**
 * Returns the paths that differ between the working tree and the commit at which HEAD forked from `ref`, including
 * untracked files and both names of a renamed file. A range `A..B` compares those commits instead.
 *
 * @param {string} ref
 */
export function listChanges(ref, checkout = root) {
  const list = (/** @type {string[]} */ ...args) => {
    const { status, stdout, stderr, error } = git(checkout, ...args);
    if (status !== 0)
      throw new Error(
        `cannot compare with '${ref}': ${error?.message ?? stderr.split('\n')[0]}; --changed needs a git checkout, and a commit, branch or range`,
      );
    return stdout.split('\0').filter((path) => path !== '');
  };
  const diff = ['diff', '--name-only', '--no-renames', '-z'];
  if (ref.includes('..')) return list(...diff, '--end-of-options', ref, '--');
  return [
    ...list(...diff, '--merge-base', '--end-of-options', ref, '--'),
    ...list('ls-files', '--others', '--exclude-standard', '-z'),
  ];
}

/** @typedef {{ hash: string, changedLines: Map<string, number> }} Commit */

/**
 * Returns the latest commits, newest first; none outside a git checkout. A root commit changes nothing, because in a
 * shallow clone it would seem to add every file.
 *
 * @param {number} count
 * @returns {Commit[]}
 */
export function readHistory(count, checkout = root) {
  const { status, stdout } = git(
    checkout,
    ...['-c', 'log.showRoot=false', '-c', 'log.showSignature=false', 'log', `-${count}`],
    ...['--numstat', '--no-renames', '--diff-algorithm=myers', '-z', '--format=%H'],
  );
  /** @type {Commit[]} */
  const commits = [];
  for (const field of status === 0 ? stdout.split('\0') : []) {
    const [, added, removed, path] = /^\n?([\d-]+)\t([\d-]+)\t(.+)$/s.exec(field) ?? [];
    // A binary file has dashes in place of the counts.
    if (path) commits.at(-1)?.changedLines.set(path, Number(added) + Number(removed) || 1);
    else if (field !== '') commits.push({ hash: field, changedLines: new Map() });
  }
  return commits;
}

/** Returns HEAD for reports, with a suffix if any file is modified or untracked. @param {string} checkout */
export function readRevision(checkout) {
  const head = git(checkout, 'rev-parse', '--short=12', 'HEAD');
  if (head.status !== 0) return 'an unknown commit';
  const isClean = git(checkout, 'status', '--porcelain', '--untracked-files=normal').stdout === '';
  return head.stdout.trim() + (isClean ? '' : '-dirty');
}
