import type { UplinkStatus } from '../../model/uplinks.js';

/** Traffic returns to a preferred uplink after this many connections in a row. */
const RETURN_SUCCESSES = 3;
/** A connection and its close take about 500 bytes, so a standby costs 2 MB a month. */
const STANDBY_INTERVAL_MS = 600_000;

/**
 * Chooses an uplink by connecting to the managers. It stands in for the data process's checks where those get no reply
 * at all: before the node has joined, when it returns with expired keys, and where UDP is blocked. It also finds
 * an uplink that carries only UDP.
 */
export class TcpChoice {
  readonly #names: readonly string[];
  readonly #connect: (uplink: string) => Promise<boolean>;
  /** Successes in a row, by uplink. An uplink that was never tried has no entry. */
  readonly #successes = new Map<string, number>();
  #standbyMs = Number.NEGATIVE_INFINITY;

  /** @param connect Resolves to whether a manager's host has responded. It must outlast a brief stall. */
  constructor(names: readonly string[], connect: (uplink: string) => Promise<boolean>) {
    this.#names = names;
    this.#connect = connect;
  }

  /** Makes the next run try all uplinks. */
  includeStandbys(): void {
    this.#standbyMs = Number.NEGATIVE_INFINITY;
  }

  /** @returns The uplinks with the new choice, or `undefined` if none works. */
  async run(active: string, nowMs: number): Promise<UplinkStatus[] | undefined> {
    const names = this.#names;
    const preferred = names.slice(0, names.indexOf(active));
    await this.#try([...preferred, active]);
    const hasFailed = !this.#successes.get(active);
    if (hasFailed || nowMs - this.#standbyMs >= STANDBY_INTERVAL_MS) {
      this.#standbyMs = nowMs;
      await this.#try(names.slice(preferred.length + 1));
    }
    const works = (name: string) => Boolean(this.#successes.get(name));
    if (!names.some(works)) return undefined;
    // The manager may have returned between the two attempts.
    if (hasFailed) await this.#try([active]);
    const stable = preferred.find((name) => (this.#successes.get(name) ?? 0) >= RETURN_SUCCESSES);
    const chosen = stable ?? (works(active) ? active : names.find(works));
    return names.map((name) => ({
      name,
      isActive: name === chosen,
      ...(works(name) ? { state: 'working' } : { state: 'failed', cause: 'no_reply' }),
    }));
  }

  async #try(names: readonly string[]): Promise<void> {
    const attempts = names.map(async (name) => {
      const hasWorked = await this.#connect(name);
      this.#successes.set(name, hasWorked ? (this.#successes.get(name) ?? 0) + 1 : 0);
    });
    await Promise.all(attempts);
  }
}

export const hasReplies = (uplinks: readonly UplinkStatus[]): boolean =>
  uplinks.some(({ isActive, state }) => isActive && state === 'working');

/** Combines the results of the data process with those of `TcpChoice`, whose choice applies to the agent. */
export function combineResults(
  udp: readonly UplinkStatus[],
  tcp: readonly UplinkStatus[],
): UplinkStatus[] {
  return udp.map((own) => {
    const other = tcp.find(({ name }) => name === own.name) ?? own;
    const { isActive } = other;
    if (own.state === 'working' && other.state === 'failed') return { ...other, cause: 'no_tcp' };
    const hasObstacle = own.cause !== undefined && own.cause !== 'no_reply';
    return hasReplies(udp) || hasObstacle ? { ...own, isActive } : other;
  });
}
