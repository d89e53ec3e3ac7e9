/** Shoal's lines in `authorized_keys`. A line counts as Shoal's only if it is exactly what `formatAuthorizedKey` returns. */

import { createHash } from 'node:crypto';
import { quoteWords } from '../base/shell-words.ts';
import { type Credential, SSH_KEY_VARIABLE } from '../model/access.ts';
import type { AgentClient } from './client/agent-client.ts';

export type AuthorizedKey = Pick<Credential, 'id' | 'name' | 'hasShell'> & {
  readonly publicKey: string;
};

export interface KeyFileEdit {
  readonly add: readonly string[];
  readonly remove: readonly string[];
}

/** Runs the client's command, or else a login shell, as sshd does without a forced command. */
const RUN_SHELL = `exec "$SHELL" \${SSH_ORIGINAL_COMMAND:+-c} "\${SSH_ORIGINAL_COMMAND:--l}"`;

/** Returns the line that confines a key to its credential. The line of a key with a shell only identifies it. */
export function formatAuthorizedKey(
  { id, name, publicKey, hasShell }: AuthorizedKey,
  socket: string,
): string {
  const command = quoteWords(
    hasShell
      ? ['env', `${SSH_KEY_VARIABLE}=${id}:${name}`, 'sh', '-c', RUN_SHELL]
      : ['shoal', 'dial-stdio', '--credential', id, '--socket', socket],
  );
  // Within quotes, sshd knows only this one escape (sshd(8), AUTHORIZED_KEYS FILE FORMAT).
  return `${hasShell ? '' : 'restrict,'}command="${command.replaceAll('"', '\\"')}" ${publicKey} ${name}`;
}

const base64Of = (publicKey: string) => publicKey.slice(publicKey.indexOf(' ') + 1);

/** As `ssh-keygen -l` prints it. */
export function fingerprintOf(publicKey: string): string {
  const digest = createHash('sha256').update(base64Of(publicKey), 'base64');
  return `SHA256:${digest.digest('base64').replace('=', '')}`;
}

export const listLinesWith = (lines: readonly string[], publicKey: string) =>
  lines.filter((line) => !line.trimStart().startsWith('#') && line.includes(base64Of(publicKey)));

/** Returns the key of a line that confines it to a credential, also if a user has added options. */
export function parseConfinedLine(line: string): AuthorizedKey | undefined {
  const id = /dial-stdio\s--credential\s(\w{1,64}) /.exec(line)?.[1];
  const [, publicKey, name = ''] =
    /\s([\w@.-]{1,64} AAAA[A-Za-z\d+/=]{1,4000})(?: (\S{1,63}))?/.exec(line) ?? [];
  if (line.trimStart().startsWith('#')) return undefined;
  return id && publicKey ? { id, name, publicKey } : undefined;
}

/**
 * Plans the edit that gives each key its line. sshd uses the first line that has a key, so a revoked credential's line
 * must make way when its key is issued again. Any other line with the key stays, and the key is reported as `shadowed`.
 *
 * @param listedIds All credentials of the swarm.
 */
export function planKeyFile(
  lines: readonly string[],
  keys: readonly AuthorizedKey[],
  listedIds: ReadonlySet<string>,
  socket: string,
) {
  const add: string[] = [];
  const remove: string[] = [];
  const shadowed: AuthorizedKey[] = [];
  const isRevoked = (line: string) => {
    const key = parseConfinedLine(line);
    return key !== undefined && !listedIds.has(key.id) && line === formatAuthorizedKey(key, socket);
  };
  for (const key of keys) {
    const wanted = formatAuthorizedKey(key, socket);
    const present = listLinesWith([...lines, ...add], key.publicKey);
    remove.push(...present.filter(isRevoked));
    const first = present.find((line) => !isRevoked(line));
    // With this line in place, an admin can delete their plain one without losing their login.
    if (first === undefined || (key.hasShell && !present.includes(wanted))) add.push(wanted);
    if (first !== undefined && first !== wanted && parseConfinedLine(first)?.id !== key.id)
      shadowed.push(key);
  }
  return { add, remove, shadowed };
}

/** Changes `authorized_keys` on the swarm's hosts. Each method prints its failures, and returns whether it had none. */
export interface KeyInstaller {
  install(only: {
    readonly nodeIds?: readonly string[];
    readonly keys?: readonly AuthorizedKey[];
  }): Promise<boolean>;
  uninstall(key: AuthorizedKey): Promise<boolean>;
}

export type OpenKeyInstaller = (client: AgentClient) => Promise<KeyInstaller>;
