import { closeSync } from 'node:fs';
import type { HostState } from '../../host/index.ts';
import { duplicate, type Netlink, openLaneSocket, openTap } from '../../io/index.ts';
import { Mirror } from '../core/mirror.ts';
import { encode, indexKey, MAPS } from '../wire/layout.ts';
import { attachAndBringUp, LANE_PREFIX, linkItems } from './devices.ts';
import type { Programs } from './programs.ts';
import type { Inherited } from './start.ts';

export const LANES_OWNER = 'kernel path: lanes';

type Change = (step: (netlink: Netlink) => Promise<unknown>) => Promise<boolean>;
type Receivers = readonly (number | undefined)[];

const tapOf = (lane: number) => `${LANE_PREFIX}${lane}`;
const socketOf = (lane: number, family: number) => `lane ${lane} socket ${family}`;

/** Keeps the TAPs and sockets of the lanes (ADR 72), and tells the programs which nodes have lanes. */
export class LaneLinks {
  /** The descriptors by name, which a successor shares. The TAPs end with their last descriptor. */
  readonly fds: Record<string, number> = {};
  readonly #programs: Programs;
  readonly #host: HostState;
  readonly #change: Change;
  readonly #peers: Mirror;

  /** @param change Runs a change of links after the earlier ones. Its result is false if the kernel path has stopped. */
  constructor(programs: Programs, host: HostState, change: Change) {
    this.#programs = programs;
    this.#host = host;
    this.#change = change;
    this.#peers = new Mirror(programs.maps.lanes);
  }

  /** Duplicates the previous process's file descriptors for the first `count` lanes. */
  inherit(inherited: Inherited, count: number): void {
    for (let lane = 0; lane < count && count > 1; lane++)
      for (const name of [tapOf(lane), socketOf(lane, 0), socketOf(lane, 1)])
        if (inherited[name] !== undefined) this.fds[name] = duplicate(inherited[name]);
  }

  /** Opens what was not inherited. @param receivers Those of lane 0. @returns The sockets of each further lane. */
  open(count: number, receivers: Receivers): Receivers[] {
    for (let lane = 0; lane < count; lane++) this.fds[tapOf(lane)] ??= openLaneTap(lane);
    return Array.from({ length: count - 1 }, (_, i) =>
      receivers.map((first, family) => {
        if (first === undefined) return undefined;
        this.fds[socketOf(i + 1, family)] ??= openLaneSocket(first, family === 1);
        return this.fds[socketOf(i + 1, family)];
      }),
    );
  }

  /**
   * Raises the TAPs, and keeps them in place.
   *
   * @param onTap Gets each TAP, and later each one that replaces it.
   * @returns False if the kernel path has stopped.
   */
  async raise(count: number, onTap: (lane: number, fd: number) => void): Promise<boolean> {
    const program = this.#programs.loadLate('from_lane');
    const raise = async (netlink: Netlink, lane: number) => {
      onTap(lane, this.fds[tapOf(lane)] as number);
      const index = await attachAndBringUp(netlink, tapOf(lane), program);
      this.#programs.maps.lane_taps.set(indexKey(lane), indexKey(index));
    };
    const recreate = (lane: number) =>
      this.#change((netlink) => {
        const deleted = this.fds[tapOf(lane)] as number;
        this.fds[tapOf(lane)] = openLaneTap(lane);
        closeSync(deleted);
        return raise(netlink, lane);
      });
    const lanes = Array.from({ length: count }, (_, lane) => lane);
    if (!(await this.#change((netlink) => Promise.all(lanes.map((lane) => raise(netlink, lane))))))
      return false;
    const items = lanes.flatMap((lane) =>
      linkItems(this.#programs.filter('from_lane', tapOf(lane)), () => recreate(lane)),
    );
    void this.#host.want(LANES_OWNER, items);
    return true;
  }

  /** Replaces the VTEP addresses to which frames are spread, each with the number of lanes that both nodes have. */
  spread(peers: readonly (readonly [words: readonly number[], count: number])[]): void {
    // The map holds the old entries until the new ones are written. Frames to further peers go to the packet thread.
    const kept = peers.slice(0, MAPS.lanes.entriesMax / 2);
    this.#peers.replace(kept.map(([words, n]) => [encode('address', { words }), indexKey(n)]));
  }

  close(): void {
    for (const fd of Object.values(this.fds)) closeSync(fd);
  }
}

const openLaneTap = (lane: number) =>
  openTap({ name: tapOf(lane), offloads: true, persist: false });
