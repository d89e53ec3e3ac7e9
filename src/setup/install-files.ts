/** The files that `shoal install` and `shoal uninstall` maintain besides the units. */
import {
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { attempt } from '../base/attempt.ts';

/** If the command is a link into one of the releases that `node add` has unpacked, points it at the release in `root`. */
export function relinkCommand(
  root: string,
  link = '/usr/local/bin/shoal',
  releases = '/opt/shoal-releases',
): void {
  const [present, wanted] = [attempt(() => readlinkSync(link)), join(root, 'bin/shoal')];
  if (dirname(root) !== releases || !present?.startsWith(`${releases}/`) || present === wanted)
    return;
  // Every ssh client runs this command, so it must never be missing.
  rmSync(`${link}.new`, { force: true });
  symlinkSync(wanted, `${link}.new`);
  renameSync(`${link}.new`, link);
}

/** Removes the configuration unless the user has edited it, and its directory unless that has other files. */
export function removeDefaultConfig(path: string, template: string): void {
  if (attempt(() => readFileSync(path).equals(readFileSync(template)))) rmSync(path);
  attempt(() => rmdirSync(dirname(path)));
}

/** Removes a directory tree unless it has any file: another agent on this host may share it. */
export function removeEmptyTree(root: string): void {
  const directories = [root];
  for (const directory of directories)
    for (const entry of attempt(() => readdirSync(directory, { withFileTypes: true })) ?? []) {
      if (!entry.isDirectory()) return;
      directories.push(join(directory, entry.name));
    }
  for (const directory of directories.reverse()) attempt(() => rmdirSync(directory));
}
