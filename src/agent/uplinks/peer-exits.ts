import { isDeepStrictEqual } from 'node:util';
import { dropOldest, MultiMap } from '../../base/collections.ts';
import type { UplinkBinding, UplinkRouting } from '../../dataplane/io/index.ts';
import { activeUplink, type UplinkReport } from '../../model/uplinks.ts';

const REMEMBERED_MAX = 4096;

/** What the data path knows about the uplinks through which a peer's addresses reply. */
export interface PeerExit {
  /** The path to this address is pinned to another uplink than the active one. */
  readonly pinned?: { readonly address: string; readonly uplink: string };
  /** No path says how to reach these addresses. */
  readonly unknown: readonly string[];
}

type Routing = Pick<UplinkRouting, 'bindingTo' | 'overrideTo' | 'isHostChoice' | 'isRemote'>;

/** Gives the agent's own traffic to each peer the uplink that the data path uses for that peer (ADR 110). */
export class PeerExits {
  readonly #routing: Routing;
  readonly #report: () => UplinkReport;
  readonly #byPeer = new Map<string, PeerExit>();
  /** The peers by address. Nodes at different sites can share one. */
  readonly #pinned = new MultiMap<string, string>();
  readonly #unknown = new MultiMap<string, string>();
  readonly #lastSources = new Map<string, UplinkBinding>();

  constructor(routing: Routing, report: () => UplinkReport) {
    this.#routing = routing;
    this.#report = report;
  }

  /** @param exit `undefined` for a peer that was removed. @returns Whether anything has changed. */
  set(peer: string, exit: PeerExit | undefined): boolean {
    const before = this.#byPeer.get(peer);
    if (isDeepStrictEqual(before, exit)) return false;
    if (before?.pinned) this.#pinned.set(before.pinned.address, peer, false);
    for (const address of before?.unknown ?? []) this.#unknown.set(address, peer, false);
    if (exit?.pinned) this.#pinned.set(exit.pinned.address, peer);
    for (const address of exit?.unknown ?? []) this.#unknown.set(address, peer);
    if (exit === undefined) this.#byPeer.delete(peer);
    else this.#byPeer.set(peer, exit);
    return true;
  }

  /**
   * Returns the source of TCP connections. A new source replaces them, so it stays the same while the uplink counts as
   * working, as it does during a DHCP renewal.
   */
  sourceTo(address: string): UplinkBinding | undefined {
    const uplink = this.#uplinkTo(address);
    const last = this.#lastSources.get(address);
    const isWorking = this.#report().uplinks.some(
      ({ name, state }) => name === uplink && state === 'working',
    );
    const source =
      this.#routing.bindingTo(uplink, address) ??
      (isWorking && last?.device === uplink && this.#routing.isRemote(address) ? last : undefined);
    this.#lastSources.delete(address);
    if (source !== undefined) this.#lastSources.set(address, source);
    dropOldest(this.#lastSources, REMEMBERED_MAX);
    return source;
  }

  /** Returns whether an unbound socket would not send a datagram as `bindingsTo` asks. */
  isSteered(address: string): boolean {
    return this.#uplinksTo(address).some((name) => this.#routing.overrideTo(name, address));
  }

  /** Returns a binding for each copy of a datagram; `undefined` stands for the host's routing. */
  bindingsTo(address: string): (UplinkBinding | undefined)[] {
    const bindings = this.#uplinksTo(address).flatMap(
      (name) => this.#routing.bindingTo(name, address) ?? [],
    );
    return bindings.length > 0 ? bindings : [undefined];
  }

  #uplinkTo(address: string): string {
    const [peer = ''] = this.#pinned.get(address);
    return this.#byPeer.get(peer)?.pinned?.uplink ?? activeUplink(this.#report()) ?? '';
  }

  /**
   * Paths are probed only to members that gossip has found. A peer without a path may be inside the site, so it is also
   * sought through the uplinks that the node has left, and through the host's own choice.
   */
  #uplinksTo(address: string): string[] {
    if (this.#pinned.has(address) || !this.#unknown.has(address)) return [this.#uplinkTo(address)];
    const { uplinks } = this.#report();
    const active = uplinks.findIndex(({ isActive }) => isActive);
    return uplinks
      .map(({ name }) => name)
      .filter((name, index) => index <= active || this.#routing.isHostChoice(name, address));
  }
}
