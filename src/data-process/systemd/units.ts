/** Queries and creates systemd units. As root, these commands use systemd's private socket and need no D-Bus daemon. */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { promisify } from 'node:util';
import { findCgroupSettings, parseCgroupKeys } from './unit-settings.ts';

const COMMAND_TIMEOUT_MS = 10_000;

const SCOPE_PROPERTIES = [
  // Allows Shoal to move processes in and out, without enabling a controller. It implies `OOMPolicy=continue`.
  'Delegate=',
  // Otherwise a shutdown would kill the scope while tasks still need it. `shoal-shutdown.service` ends its processes.
  'DefaultDependencies=no',
  'TasksMax=infinity',
];

export interface Scope {
  readonly unit: string;
  readonly properties: readonly string[];
}

function run(program: string, ...args: string[]) {
  const env = { PATH: `${process.env['PATH']}:/usr/lib/systemd:/lib/systemd` };
  return promisify(execFile)(program, args, { env, timeout: COMMAND_TIMEOUT_MS });
}

async function showProperties(unit: string, names: string): Promise<string> {
  return (await run('systemctl', 'show', '--value', `--property=${names}`, unit)).stdout.trim();
}

/** Includes the drop-ins of `systemctl set-property`, and those for all units of a type. */
async function readUnitFiles(unit: string): Promise<string[]> {
  const paths = (await showProperties(unit, 'FragmentPath,DropInPaths')).match(/"[^"]*"|\S+/g);
  // systemctl quotes a path that has special characters.
  const unquote = (path: string) =>
    path.startsWith('"') ? path.slice(1, -1).replace(/\\(.)/g, '$1') : path;
  return (paths ?? []).map((path) => readFileSync(unquote(path), 'utf8'));
}

/** Returns the cgroup settings of these units, such as `MemoryMax of shoal.service`. */
export async function readCgroupSettings(units: readonly string[]): Promise<string[]> {
  const [dump, files] = await Promise.all([
    run('systemd', '--dump-configuration-items'),
    Promise.all(units.map(readUnitFiles)),
  ]);
  const keys = parseCgroupKeys(dump.stdout);
  return units.flatMap((unit, i) =>
    findCgroupSettings(unit, files[i] ?? [], keys).map((key) => `${key} of ${unit}`),
  );
}

/** Returns `undefined` if the unit has no processes. */
export async function findUnitCgroup(unit: string): Promise<string | undefined> {
  return (await showProperties(unit, 'ControlGroup')) || undefined;
}

/**
 * Starts a delegated scope in the root slice unless it is running, and calls `populate` with its cgroup. systemd
 * removes a scope as soon as it is empty, so a `cat` holds a new one open until `populate` has returned.
 */
export async function withScope(scope: Scope, populate: (cgroup: string) => void): Promise<void> {
  const running = await findUnitCgroup(scope.unit);
  if (running !== undefined) return populate(running);
  const holder = run(
    'systemd-run',
    ...['--scope', '--quiet', '--collect', '--slice=-.slice', `--unit=${scope.unit}`],
    ...[...SCOPE_PROPERTIES, ...scope.properties].map((property) => `--property=${property}`),
    ...['cat', '/proc/self/cgroup', '-'],
  );
  try {
    const output = await Promise.race([once(holder.child.stdout as Readable, 'data'), holder]);
    const cgroup = /^0::(.*)$/m.exec(String(output))?.[1];
    if (!cgroup?.endsWith(scope.unit)) throw new Error(`systemd did not start ${scope.unit}`);
    populate(cgroup);
  } finally {
    holder.child.stdin?.end();
    await holder;
  }
}
