import {
  hostPortFallbackItem,
  ingressPolicyItems,
  ingressRouteItems,
} from '../core/ingress-items.ts';
import type { HostItem } from '../core/items.ts';
import type { HostState } from './host-state.ts';
import { checksReversePath } from './reverse-path-rules.ts';

const OWNER = 'routes of the proxy';
const ROUTE_OWNER = 'ingress route of the proxy';
const FALLBACK_OWNER = 'fallback route of the proxy';
const PREDECESSOR_POLL_MS = 2000;

/**
 * Keeps the proxy's IPv4 route to the ingress network; `ingress-items.ts` explains it.
 *
 * The link gets the node's address, and with it a route in the main table, only if the private route cannot work.
 * If a retired data process had to do that, its connections need both until they end.
 */
export class IngressRouting {
  readonly #host: HostState;
  readonly #link: string;
  readonly #hasPredecessor: () => boolean;
  #needsFallback = false;
  #timer: NodeJS.Timeout | undefined;
  /** Increases with each call, so that a superseded `set` stops. */
  #generation = 0;

  /** @param hasPredecessor Whether an earlier data process is still running. */
  constructor(host: HostState, link: string, hasPredecessor: () => boolean) {
    this.#host = host;
    this.#link = link;
    this.#hasPredecessor = hasPredecessor;
  }

  /** @param handlesReplies Whether `acceptReplies` and `acceptOnlyReplies` have succeeded. */
  async set(cidr: string, handlesReplies: boolean): Promise<void> {
    this.stop();
    const [host, link, generation] = [this.#host, this.#link, this.#generation];
    const error = await host.follow(OWNER, ['rules'], async (kernel) =>
      handlesReplies
        ? ingressPolicyItems(link, (await kernel.rulePriorities(false)).proxyReplies)
        : [],
    );
    if (generation !== this.#generation) return;
    // Adding the route fails while the link is down. It is retried, so that error must not select the fallback.
    await host.want(ROUTE_OWNER, handlesReplies ? ingressRouteItems(link, cidr) : []);
    if (generation !== this.#generation) return;
    const address: HostItem = { kind: 'address', link, cidr };
    await host.follow(FALLBACK_OWNER, ['chains'], async (kernel) => {
      this.#needsFallback =
        !handlesReplies || error !== undefined || (await checksReversePath(kernel));
      return this.#needsFallback ? [address, hostPortFallbackItem(link)] : [];
    });
    if (generation === this.#generation) await this.#removeInherited(address);
  }

  async clear(): Promise<void> {
    this.stop();
    await Promise.all(
      [ROUTE_OWNER, OWNER, FALLBACK_OWNER].map((owner) => this.#host.want(owner, [])),
    );
  }

  /** Leaves the items in place. */
  stop(): void {
    this.#generation += 1;
    clearTimeout(this.#timer);
  }

  async #removeInherited(address: HostItem): Promise<void> {
    if (this.#needsFallback) return;
    if (!this.#hasPredecessor()) return this.#host.discard([address]);
    const retry = () => void this.#removeInherited(address);
    this.#timer = setTimeout(retry, PREDECESSOR_POLL_MS).unref();
  }
}
