import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import koffi from 'koffi';
import { addNetns, deleteNetns } from './netns.ts';

export function ip(...args: string[]): string {
  return execFileSync('ip', args, { encoding: 'utf8', stdio: 'pipe' });
}

/** Runs a program in a namespace. @returns Its output. */
export function inside(netns: string, command: string, ...args: string[]): string {
  return execFileSync('ip', ['netns', 'exec', netns, command, ...args], {
    encoding: 'utf8',
    stdio: 'pipe',
    timeout: 60_000,
  });
}

/** Connects two namespaces with a veth pair. */
export function linkByVeth(a: string, linkA: string, b: string, linkB: string): void {
  const peer = ['peer', 'name', linkB, 'netns', b];
  ip('link', 'add', linkA, 'netns', a, 'type', 'veth', ...peer);
}

/** Creates a named network namespace for the duration of the test. */
export function makeNetns(t: { teardown(work: () => void): unknown }): {
  readonly name: string;
  readonly path: string;
  readonly ip: (...args: string[]) => string;
} {
  const name = `shl-${randomBytes(4).toString('hex')}`;
  addNetns(name, 'down');
  t.teardown(() => deleteNetns(name));
  return { name, path: `/run/netns/${name}`, ip: (...args) => ip('-n', name, ...args) };
}

/** Moves the main thread, and the programs that it starts, to a new network namespace with a loopback device. */
export function enterNewNetns(): void {
  const CLONE_NEWNET = 0x4000_0000;
  assert.equal(koffi.load(null).func('int unshare(int)')(CLONE_NEWNET), 0);
  ip('link', 'set', 'lo', 'up');
}
