import { netnsExists, netnsPath } from '../../src/lab/tools.ts';
import { own } from './cleanup/index.ts';
import { run, tryRun } from './run.ts';

/** Creates a named network namespace. It is deleted, with its processes, at the latest when this process ends. */
export function addNetns(name: string, loopback: 'up' | 'down' = 'up'): void {
  // Owning an existing namespace would delete somebody else's.
  if (netnsExists(name)) throw new Error(`the network namespace ${name} already exists`);
  own('netns', netnsPath(name));
  run('ip', 'netns', 'add', name);
  if (loopback === 'up') run('ip', '-n', name, 'link', 'set', 'lo', 'up');
}

export function deleteNetns(name: string): void {
  tryRun('ip', 'netns', 'del', name);
}
