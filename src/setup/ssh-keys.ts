/** Keeps the nodes' `authorized_keys` in step with the swarm's credentials, through the operator's own ssh login. */

import { errorMessage } from '../base/error.ts';
import {
  type AuthorizedKey,
  fingerprintOf,
  formatAuthorizedKey,
  listLinesWith,
  parseConfinedLine,
  planKeyFile,
} from '../cli/authorized-keys.ts';
import { type AgentClient, isForbidden, isNotFound } from '../cli/client/agent-client.ts';
import { ignoreCliError } from '../cli/error.ts';
import type { Credential } from '../model/access.ts';
import { formatWarning } from '../model/warnings.ts';
import { editKeyFile, type KeyShell, readKeyFile } from './key-file.ts';

const PARALLEL_HOSTS_MAX = 8;

export interface KeyHost {
  readonly nodeId: string;
  readonly name: string;
  readonly isManager: boolean;
  /** The agent's socket, unless the host reports another. */
  readonly socket: string;
  /** Logs in at its first use. */
  readonly ssh: KeyShell;
}

export class SshKeys {
  readonly #client: AgentClient;
  readonly #hosts: readonly KeyHost[];
  readonly #print: (line: string) => void;

  /** @param hosts All nodes of the swarm. */
  constructor(client: AgentClient, hosts: readonly KeyHost[], print: (line: string) => void) {
    this.#client = client;
    this.#hosts = hosts;
    this.#print = print;
  }

  /**
   * Installs all keys on managers, and those with a shell on workers too.
   *
   * @param only Limits this to some nodes or keys.
   * @returns Whether all known keys are in effect. Each failure is printed as a warning.
   */
  async install(only: {
    readonly nodeIds?: readonly string[];
    readonly keys?: readonly AuthorizedKey[];
  }): Promise<boolean> {
    const failure =
      "the swarm's ssh keys were not installed, which 'shoal node add USER@HOST' can repeat";
    const all = await this.#client.call('GET', '/shoal/v1/credentials').catch((error: unknown) => {
      ignoreCliError(error);
      // An older release has no keys, and a caller that is no admin cannot install them.
      if (!isNotFound(error) && !isForbidden(error))
        this.#print(formatWarning(`${failure}: ${errorMessage(error)}`, 'next_step'));
      return undefined;
    });
    if (all === undefined) return false;
    const hosts = this.#hosts.filter(({ nodeId }) => only.nodeIds?.includes(nodeId) ?? true);
    const hasManager = hosts.some(({ isManager }) => isManager);
    const wanted = all.filter(({ kind, hasShell }) => kind === 'ssh' && (hasManager || hasShell));
    const keys = only.keys ?? (await this.#withPublicKeys(wanted));
    const listedIds = new Set(all.map(({ id }) => id));
    return this.#each(hosts, failure, async ({ name, isManager, socket, ssh }) => {
      const own = keys.filter(({ hasShell }) => hasShell || isManager);
      if (own.length === 0) return true;
      const file = await readKeyFile(ssh);
      const plan = planKeyFile(file.lines, own, listedIds, file.socket || socket);
      await editKeyFile(ssh, plan);
      for (const key of plan.shadowed)
        this.#print(
          formatWarning(
            `${name}: sshd uses an earlier line of authorized_keys for the key of ${key.name}: ${key.hasShell ? 'delete that line' : 'issue another key'}`,
            'next_step',
          ),
        );
      const names = own.flatMap((key) => (plan.shadowed.includes(key) ? [] : key.name));
      if (names.length > 0) this.#print(`${name}: has the ssh keys of ${names.join(', ')}`);
      return plan.shadowed.length === 0;
    });
  }

  /**
   * Removes the line of a key with a shell, but only through a login that does not depend on it. So the operator keeps
   * access to every host.
   *
   * @returns Whether no node accepts the key any more.
   */
  uninstall(key: AuthorizedKey): Promise<boolean> {
    return this.#each(
      this.#hosts,
      `the key of ${key.name} may still work`,
      async ({ name, socket, ssh }) => {
        const { lines, loginId } = await readKeyFile(ssh);
        if (loginId === key.id)
          throw new Error('you are logged in with it: use another key, or ask another admin');
        const own = formatAuthorizedKey(key, socket);
        const present = listLinesWith(lines, key.publicKey);
        await editKeyFile(ssh, { add: [], remove: present.filter((line) => line === own) });
        if (present.some((line) => line !== own && !parseConfinedLine(line)))
          throw new Error('another line of authorized_keys has it: delete that line');
        this.#print(
          `${name}: ${present.includes(own) ? 'removed' : 'this user does not have'} the key of ${key.name}`,
        );
        return true;
      },
    );
  }

  /** Some stored credentials have only a fingerprint. Their keys are read from the managers' files, and stored. */
  async #withPublicKeys(credentials: readonly Credential[]): Promise<AuthorizedKey[]> {
    const known = new Map(credentials.map(({ id, publicKey }) => [id, publicKey]));
    for (const { ssh } of this.#hosts.filter(({ isManager }) => isManager)) {
      const missing = credentials.filter(({ id }) => !known.get(id));
      if (missing.length === 0) break;
      const { lines = [] } = (await readKeyFile(ssh).catch(() => undefined)) ?? {};
      const found = lines.flatMap((line) => parseConfinedLine(line)?.publicKey ?? []);
      const byFingerprint = new Map(found.map((key) => [fingerprintOf(key), key]));
      for (const { id, fingerprint = '' } of missing) {
        const publicKey = byFingerprint.get(fingerprint);
        known.set(id, publicKey);
        if (publicKey === undefined) continue;
        // Best effort: the next installation looks the key up again.
        await this.#client
          .call('POST', `/shoal/v1/credentials/${id}/key`, { publicKey })
          .catch(ignoreCliError);
      }
    }
    return credentials.flatMap((credential) => {
      const publicKey = known.get(credential.id);
      if (publicKey !== undefined) return { ...credential, publicKey };
      this.#print(
        formatWarning(
          `the swarm has only the fingerprint of the ssh key ${credential.name}, and no manager has its line: repeat its 'shoal access ssh-key' with --install`,
          'next_step',
        ),
      );
      return [];
    });
  }

  /** A host that fails does not stop the others. */
  async #each(
    hosts: readonly KeyHost[],
    failure: string,
    work: (host: KeyHost) => Promise<boolean>,
  ): Promise<boolean> {
    const results: boolean[] = [];
    for (let at = 0; at < hosts.length; at += PARALLEL_HOSTS_MAX) {
      const batch = hosts.slice(at, at + PARALLEL_HOSTS_MAX).map((host) =>
        work(host).catch((error) => {
          this.#print(
            formatWarning(`${host.name}: ${failure}: ${errorMessage(error)}`, 'next_step'),
          );
          return false;
        }),
      );
      results.push(...(await Promise.all(batch)));
    }
    return results.every(Boolean);
  }
}
