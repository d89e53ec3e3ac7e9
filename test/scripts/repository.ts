import { execFileSync, spawnSync } from 'node:child_process';
import type { Test } from 'tap';

export const lacksGit = spawnSync('git', ['--version']).status !== 0 && 'needs git';

/** Creates a git repository whose first commit has the files. */
export function createRepository(t: Test, files: Record<string, string>) {
  const directory = t.testdir(files);
  // Not the caller's environment: in a git hook, it points at the real repository.
  const env = { PATH: process.env['PATH'] };
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com'];
  const git = (...args: string[]): string =>
    execFileSync('git', [...identity, ...args], {
      cwd: directory,
      env,
      encoding: 'utf8',
      stdio: 'pipe',
    }).trim();
  const commit = (): string => {
    git('add', '--all');
    git('commit', '--allow-empty', '--message=change');
    return git('rev-parse', '--short=12', 'HEAD');
  };
  git('init');
  return { directory, git, commit, first: commit() };
}
