// `shoal node add` notes each swarm with its managers in a file of the user. The first swarm is the default.
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { attempt } from '../../base/attempt.ts';
import { parseEditedJson } from '../../base/edited-json.ts';
import { usage } from '../error.ts';
import { parseAgentAddress } from './address.ts';
import type { SshDestination } from './ssh-words.ts';

export interface KnownManager {
  readonly nodeId: string;
  /** The address begins with `ssh://`. */
  readonly url: string;
}

export interface KnownSwarm {
  readonly id: string;
  /** The manager that answered last comes first. */
  readonly managers: readonly KnownManager[];
}

export const knownSwarmsPath = (): string =>
  join(process.env['XDG_CONFIG_HOME'] || join(homedir(), '.config'), 'shoal/swarms.json');

export function parseManagerUrl({ url }: Pick<KnownManager, 'url'>): SshDestination | undefined {
  const endpoint = attempt(() => parseAgentAddress(url, {}));
  return endpoint?.kind === 'ssh' ? endpoint.destination : undefined;
}

const isSwarm = (swarm: KnownSwarm | null) =>
  typeof swarm?.id === 'string' &&
  Array.isArray(swarm.managers) &&
  swarm.managers.length > 0 &&
  swarm.managers.every((one) => parseManagerUrl(one ?? {}));

/** @throws CliError CLI_USAGE if the file is damaged. */
export function readKnownSwarms(): readonly KnownSwarm[] {
  const path = knownSwarmsPath();
  if (!existsSync(path)) return [];
  const damaged = (cause: string, line?: number) =>
    usage(
      `${path}${line ? `:${line}` : ''} is damaged (${cause}): correct it, or delete it and run 'shoal node add USER@MANAGER' again`,
    );
  const parsed = parseEditedJson(readFileSync(path));
  if ('error' in parsed) throw damaged(parsed.error, parsed.line);
  // Writes are atomic, so an empty file is one that the user has emptied.
  if (parsed.value === undefined) return [];
  const { swarms } = (parsed.value ?? {}) as { swarms?: unknown };
  if (!Array.isArray(swarms)) throw damaged('"swarms" must be a list');
  const invalid = swarms.findIndex((swarm) => !isSwarm(swarm));
  if (invalid >= 0)
    throw damaged(`swarm ${invalid + 1} needs an id, and managers with ssh:// URLs`);
  return swarms;
}

/** Commands run side by side, so each writes a file of its own and renames it. */
export function changeKnownSwarms(change: (all: readonly KnownSwarm[]) => readonly KnownSwarm[]) {
  const [path, before] = [knownSwarmsPath(), readKnownSwarms()];
  const swarms = change(before);
  if (JSON.stringify(swarms) === JSON.stringify(before)) return;
  mkdirSync(dirname(path), { recursive: true });
  const text = `${JSON.stringify({ swarms }, undefined, 2)}\n`;
  writeFileSync(`${path}.${process.pid}`, text, { flush: true });
  renameSync(`${path}.${process.pid}`, path);
}

/**
 * Enters a swarm. It takes the place of one whose managers have all become its members, and otherwise comes last.
 *
 * @param members These addresses lead to its nodes, and so to no other swarm.
 */
export function enterSwarm(
  all: readonly KnownSwarm[],
  swarm: KnownSwarm,
  members: readonly string[],
): KnownSwarm[] {
  const entered = all.map(({ id, managers }) => {
    const left = managers.filter(({ url }) => !members.includes(url));
    return id === swarm.id || left.length === 0 ? swarm : { id, managers: left };
  });
  return [...new Set([...entered, swarm])];
}

/** Returns the end of an error about a host, if that host is one of several known managers. */
export function nameOtherManagers({ host, port }: SshDestination): string {
  const isThere = (manager: KnownManager) => {
    const other = parseManagerUrl(manager);
    return other?.host === host && other.port === port;
  };
  const swarm = attempt(readKnownSwarms)?.find(({ managers }) => managers.some(isThere));
  const others = swarm?.managers.filter((one) => !isThere(one)).map(({ url }) => url) ?? [];
  return others.length === 0 ? '' : `; or use another manager of its swarm: ${others.join(' or ')}`;
}
