import { backoffMs } from '../../base/backoff.ts';
import { formatHostPort } from '../../base/host-port.ts';
import type { Logger } from '../../base/logger.ts';
import { connectTls } from '../transport/connect.ts';
import type { ControlAddress } from '../wire/model.ts';
import { ALPN_CA } from '../wire/protocol.ts';

/** Each search asks this many members, so its cost does not grow with the swarm. */
const MEMBERS_PER_SEARCH = 3;
/** Limits the addresses that are taken from one member, and those that are remembered. */
const ADDRESSES_MAX = 16;
const ANSWER_MS_MAX = 5_000;
/** The pause before a search doubles from the first value to the second. An election ends within the first. */
const PAUSES_MS = { lan: [2_000, 30_000], metered: [30_000, 600_000] } as const;

export interface SearchedMember {
  readonly id: string;
  readonly address: string;
  readonly isMetered: boolean;
}

export interface ManagerSearchConfig {
  readonly session: {
    readonly hasQuorum: boolean;
    readonly identity: { readonly caPem: string };
    managers(): readonly ControlAddress[];
  };
  /** This node is on a metered link. */
  readonly isMetered: boolean;
  /** The other members of the swarm. */
  members(): readonly SearchedMember[];
  /** Resolves to the managers that a member knows. */
  ask(memberId: string, signal: AbortSignal): Promise<readonly ControlAddress[]>;
  readonly log: Logger;
}

/**
 * Finds the managers for a node that was unreachable while all those that it knows were replaced.
 *
 * It asks the other members in turn, and also tries their own addresses: a member that joined in the meantime does
 * not answer. Both are only hints. An address counts if the server there
 * shows a manager's certificate of this swarm.
 */
export class ManagerSearch {
  readonly #config: ManagerSearchConfig;
  #found: readonly ControlAddress[] = [];
  /** Starts at random, so that the nodes of a swarm ask different members. */
  #cursor = Math.floor(Math.random() * 2 ** 20);
  #searches = 0;
  /** `undefined` while the session has a quorum. */
  #pausedAtMs: number | undefined;
  #isSearching = false;

  constructor(config: ManagerSearchConfig) {
    this.#config = config;
  }

  get found(): readonly ControlAddress[] {
    return this.#found;
  }

  /** Searches if the session has lacked a manager with a quorum for long enough. Call it regularly; it never rejects. */
  async check(nowMs: number): Promise<void> {
    const { session, isMetered } = this.#config;
    if (session.hasQuorum) {
      this.#found = [];
      this.#searches = 0;
      this.#pausedAtMs = undefined;
      return;
    }
    this.#pausedAtMs ??= nowMs;
    const [firstMs, maxMs] = PAUSES_MS[isMetered ? 'metered' : 'lan'];
    const pauseMs = backoffMs(firstMs, this.#searches, maxMs);
    if (this.#isSearching || nowMs - this.#pausedAtMs < pauseMs) return;
    this.#pausedAtMs = nowMs;
    this.#searches += 1;
    this.#isSearching = true;
    try {
      const tried = new Set(session.managers().map(formatHostPort));
      await Promise.all(this.#nextMembers().map((member) => this.#searchAt(member, tried)));
    } finally {
      this.#isSearching = false;
    }
  }

  #nextMembers(): readonly SearchedMember[] {
    const all = this.#config.members();
    const unmetered = all.filter(({ isMetered }) => !isMetered);
    const members = unmetered.length > 0 ? unmetered : all;
    if (members.length <= MEMBERS_PER_SEARCH) return members;
    const first = this.#cursor % members.length;
    this.#cursor = first + MEMBERS_PER_SEARCH;
    return [...members, ...members].slice(first, this.#cursor);
  }

  async #searchAt({ id, address }: SearchedMember, tried: Set<string>): Promise<void> {
    const { session, ask } = this.#config;
    const verify = (remotes: readonly ControlAddress[]) =>
      Promise.all(remotes.slice(0, ADDRESSES_MAX).map((remote) => this.#verify(remote, tried)));
    const ports = new Set(session.managers().map(({ port }) => port));
    await Promise.allSettled([
      verify(Array.from(ports, (port) => ({ address, port }))),
      ask(id, AbortSignal.timeout(ANSWER_MS_MAX)).then(verify),
    ]);
  }

  async #verify(remote: ControlAddress, tried: Set<string>): Promise<void> {
    const { session, log } = this.#config;
    const key = formatHostPort(remote);
    if (tried.has(key)) return;
    tried.add(key);
    const { caPem } = session.identity;
    const options = { remote, alpn: ALPN_CA, caPem, timeoutMs: ANSWER_MS_MAX };
    const socket = await connectTls(options).catch(() => undefined);
    if (socket === undefined) return;
    socket.destroy();
    log.info({ remote }, 'manager found through another member');
    this.#found = [...this.#found, remote].slice(-ADDRESSES_MAX);
  }
}
