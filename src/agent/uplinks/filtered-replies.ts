import { isIP } from 'node:net';
import { coalesce } from '../../base/io/coalesce.ts';
import { checksPathOfReplies } from '../../dataplane/host/index.ts';
import type { UplinkRouting } from '../../dataplane/io/index.ts';
import type { UplinkStatus } from '../../model/uplinks.ts';

/** Reading the firewall may start iptables, so a result is reused for this long. */
const REUSE_MS = 60_000;

/**
 * Explains an uplink's silence by a reverse-path rule in the host's firewall.
 *
 * Unlike the sysctl (`acceptUplinkReplies`), such a rule cannot be relaxed: no table overrides another's drop, and a
 * route that satisfied it would also admit new connections.
 */
export class FilteredReplies {
  readonly #routing: Pick<UplinkRouting, 'bindingTo' | 'isHostChoice'>;
  readonly #peers: () => readonly string[];
  readonly #read: () => Promise<void>;
  /** The address families, 4 and 6, that have such a rule. */
  #families: readonly number[] = [];
  #readMs = Number.NEGATIVE_INFINITY;

  /** @param onChange `explain` has new results. */
  constructor(
    routing: Pick<UplinkRouting, 'bindingTo' | 'isHostChoice'>,
    peers: () => readonly string[],
    onChange: () => void,
  ) {
    this.#routing = routing;
    this.#peers = peers;
    const read = async () => {
      const [hasV4, hasV6] = await Promise.all([false, true].map(checksPathOfReplies));
      const before = this.#families.join();
      this.#families = [hasV4 ? 4 : [], hasV6 ? 6 : []].flat();
      if (this.#families.join() !== before) onChange();
    };
    // Without a result, the uplink is still reported as silent.
    this.#read = coalesce(read, () => {});
  }

  explain(uplinks: readonly UplinkStatus[]): readonly UplinkStatus[] {
    if (!uplinks.some(({ cause }) => cause === 'no_reply')) {
      this.#families = [];
      this.#readMs = Number.NEGATIVE_INFINITY;
    } else if (performance.now() - this.#readMs >= REUSE_MS) void this.refresh();
    return uplinks.map((one) =>
      one.cause === 'no_reply' && this.#isFiltered(one.name)
        ? { ...one, cause: 'reverse_path' }
        : one,
    );
  }

  /** Never rejects. */
  refresh(): Promise<void> {
    this.#readMs = performance.now();
    return this.#read();
  }

  /** The rule applies if the host would reply through another interface. */
  #isFiltered(uplink: string): boolean {
    return this.#peers().some((peer) => {
      const via = this.#families.includes(isIP(peer))
        ? this.#routing.bindingTo(uplink, peer)
        : undefined;
      return via !== undefined && !this.#routing.isHostChoice(uplink, peer, via.localAddress);
    });
  }
}
