/**
 * Tells systemd-resolved to send the names below an attached network's name to the host's resolver (ADR 109).
 *
 * The settings belong to the attachment's link. systemd-resolved keeps them over its own restarts and forgets them with
 * the link, so detaching needs no call, and a crash leaves nothing behind.
 */

import { existsSync, statSync } from 'node:fs';
import { attempt } from '../../base/attempt.ts';
import { backoffMs } from '../../base/backoff.ts';
import { errorMessage } from '../../base/error.ts';
import { coalesce } from '../../base/io/coalesce.ts';
import { addHousekeeping } from '../../base/io/housekeeping.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import type { Logger } from '../../base/logger.ts';
import { findLink, runCommand, withNetlink } from '../../dataplane/io/index.ts';
import { isEncodableName, NAME_SERVER_ADDRESS } from '../../dataplane/names/index.ts';
import type { SavedAttachment } from '../host/state-file.ts';
import type { Attachment } from './attachment.ts';

const RESOLVED_SOCKET = '/run/systemd/resolve/io.systemd.Resolve';
/** Has a file for each link with settings, named by its index. */
const SETTINGS_DIRECTORY = '/run/systemd/resolve/netif';
const CHECK_MS = 4_000;
const BACKOFF_MS = { first: 2_000, max: 600_000 };

/** The last attempt to register a link. */
interface Attempt {
  /** Identifies the link and the run of systemd-resolved. */
  readonly target: string;
  readonly failures: number;
  readonly retryAtMs: number;
}

/**
 * The agent may see the bus of another network namespace, as in a lab or a container, where its links' indexes mean other
 * links. This table lists only the sockets of its own.
 */
const isResolvedHere = () =>
  readOrEmpty('/proc/thread-self/net/unix').includes(` ${RESOLVED_SOCKET}\n`);

async function resolvectl(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCommand('resolvectl', args);
  if (code === 0) return stdout;
  throw new Error(`resolvectl ${args.join(' ')}: ${stderr || `exit code ${code}`}`);
}

/** Leaves a link alone that has domains already, which the operator may have chosen. */
async function register(link: string, { name, networkName }: SavedAttachment): Promise<void> {
  const ownName = `${name}.${networkName}`;
  const domains = /\):(.*)/s.exec(await resolvectl('domain', link))?.[1]?.trim();
  if (domains && domains !== `~${ownName}`) return;
  try {
    await resolvectl('default-route', link, 'no');
    await resolvectl('domain', link, `~${ownName}`);
    for (const setting of ['dnssec', 'dnsovertls']) await resolvectl(setting, link, 'no');
    await resolvectl('dns', link, NAME_SERVER_ADDRESS);
    // Some versions cannot reach a link's server on loopback (https://github.com/systemd/systemd/issues/25397). The
    // network's name may be a public domain, so it is claimed only after the host's own name has resolved.
    await resolvectl('query', '--interface', link, '--protocol=dns', '--', ownName);
    await resolvectl('domain', link, `~${networkName}`);
  } catch (error) {
    await resolvectl('revert', link).catch(() => {});
    throw error;
  }
}

export class ResolvedLinks {
  /** Registers the host's attachments that need it. Never rejects. */
  readonly update = coalesce(() => this.#update());
  readonly close = addHousekeeping(() => void this.update(), CHECK_MS);
  readonly #list: () => readonly Attachment[];
  readonly #log: Pick<Logger, 'warn'>;
  /** The key is the ID of the attachment. */
  readonly #attempts = new Map<string, Attempt>();

  constructor(list: () => readonly Attachment[], log: Pick<Logger, 'warn'>) {
    this.#list = list;
    this.#log = log;
  }

  async #update(): Promise<void> {
    const attached = this.#list().flatMap(({ saved, state, assigned }) =>
      saved.target.kind === 'host' && state === 'up' && assigned === undefined ? saved : [],
    );
    for (const id of this.#attempts.keys())
      if (!attached.some((one) => one.id === id)) this.#attempts.delete(id);
    for (const saved of attached)
      if (isEncodableName(saved.networkName)) await this.#updateLink(saved);
  }

  async #updateLink(saved: SavedAttachment): Promise<void> {
    const socket = attempt(() => statSync(RESOLVED_SOCKET));
    if (socket === undefined) return;
    const link = await withNetlink(undefined, (netlink) => findLink(netlink, saved.ifname)).catch(
      () => undefined,
    );
    if (link === undefined) return;
    const target = `${link.index} ${socket.ctimeMs}`;
    const last = this.#attempts.get(saved.id);
    const isRepeated = last?.target === target;
    const isSet = last?.failures === 0 && existsSync(`${SETTINGS_DIRECTORY}/${link.index}`);
    if (isRepeated && (isSet || performance.now() < last.retryAtMs)) return;
    if (!isResolvedHere()) return;
    try {
      await register(`${link.index}`, saved);
      this.#attempts.set(saved.id, { target, failures: 0, retryAtMs: 0 });
    } catch (error) {
      const failures = isRepeated ? last.failures : 0;
      const retryAtMs = performance.now() + backoffMs(BACKOFF_MS.first, failures, BACKOFF_MS.max);
      this.#attempts.set(saved.id, { target, failures: failures + 1, retryAtMs });
      const detail = { network: saved.networkName, error: errorMessage(error) };
      this.#log.warn(detail, 'overlay names not registered with systemd-resolved');
    }
  }
}
