import { spawnSync } from 'node:child_process';
import { readOrEmpty } from './read-or-empty.ts';

/** Id of a group of this host, given by name or number; `undefined` if there is none. */
export function groupIdOf(name: string): number | undefined {
  if (/^\d{1,9}$/.test(name)) return Number(name);
  const find = (entries: string | null) => {
    const entry = entries?.split('\n').find((line) => line.startsWith(`${name}:`));
    const id = Number(entry?.split(':')[2]);
    return Number.isInteger(id) ? id : undefined;
  };
  return (
    find(readOrEmpty('/etc/group')) ??
    // Groups of a directory service.
    find(spawnSync('getent', ['group', '--', name], { encoding: 'utf8', timeout: 5000 }).stdout)
  );
}
