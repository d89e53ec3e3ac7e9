/**
 * Routes a task's replies to external clients back through the node on which each flow entered the swarm.
 *
 * Published ports preserve the client's source IP (ADR 23). That address is not on the overlay, so forwarding tables
 * cannot route the reply. The task's node therefore records the source MAC of each such flow, its "return path", and
 * uses it as the destination of replies. `kernel/bpf/returns.h` is the eBPF counterpart.
 *
 * A client may use one source port towards two nodes, which may pick the same task. The task could not tell these flows
 * apart, so the second is rejected as a conflict, and its node retries from another port. TCP state is tracked only to
 * know when an entry is free again.
 *
 * Invariants:
 * - An active entry is never taken over by another node.
 * - Any packet from the client recreates a lost entry, so an eviction costs a retransmission.
 * - A client's RST counts only at the expected sequence number: https://www.rfc-editor.org/rfc/rfc5961#section-3.2
 */
import type { PacketBatch } from '../../../core/batch.ts';
import { ETHERNET_SOURCE_OFFSET, ETHERNET_TYPE_OFFSET } from '../../../wire/ethernet.ts';
import { ICMP_HEADER_BYTES, isIcmpError } from '../../../wire/icmp.ts';
import { isIcmpv6Error } from '../../../wire/icmpv6.ts';
import {
  IPV4_TOTAL_LENGTH_OFFSET,
  PROTOCOL_ICMP,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
} from '../../../wire/ipv4.ts';
import { PROTOCOL_ICMPV6 } from '../../../wire/ipv6.ts';
import {
  decodeTcpHeader,
  TCP_ACK,
  TCP_FIN,
  TCP_FLAGS_OFFSET,
  TCP_RST,
  TCP_SYN,
} from '../../../wire/tcp.ts';
import { swapPorts, UDP_HEADER_BYTES } from '../../../wire/udp.ts';
import { findUsed } from './find-used.ts';
import { RETURN_NUMBER, RETURN_SLOT, RETURN_WORDS, ReturnPathTable } from './return-path-table.ts';
import { acknowledgesFin, advance, isInOrder, isNear, isNext } from './tcp-ends.ts';
import { VipPacket } from './vip-packet.ts';

/**
 * For how many external TCP connections we remember the node that forwarded them, so that replies can return through
 * it. UDP flows have a separate table of the same size.
 */
export const RETURNS_MAX = 65_536;
/** Number of fragmented replies tracked concurrently. Few are needed, as a packet's fragments are sent back to back. */
const RETURN_FRAGMENTS_MAX = 1024;

/**
 * After a flow has been idle for this long, another node may forward a flow with the same addresses and ports. It is
 * longer than the proxy's TCP keep-alive interval (60 s) and UDP timeout (120 s), so live flows never expire.
 */
const IDLE_MS_MAX = 150_000;

// Bit flags for the connection state of a table entry.
const OPEN = 1;
const CLIENT_FIN = 2;
const TASK_FIN = 4;
/** Both sides have closed the connection, so another node may forward a new one with the same addresses and ports. */
const CLOSED = OPEN | CLIENT_FIN | TASK_FIN;
/** The task closed first, so that its kernel keeps the connection in TIME-WAIT. */
const TASK_FIN_FIRST = 8;
/** The connection was reset, so another node may reuse its addresses and ports. Cleared if the task keeps sending. */
const RESET = 16;

/**
 * If the task closed a connection first, its addresses and ports stay reserved for the node that forwarded it for this
 * long, Linux's TIME-WAIT (RFC 9293 §3.6.1). During that time the task accepts a new SYN only with a higher sequence
 * number or timestamp, which a SYN from another node may not have.
 */
const TIME_WAIT_MS = 60_000;

const isOver = (state: number) => (state & CLOSED) === CLOSED || (state & RESET) !== 0;

/** One flow's reply route, serialized for handover to the next process during an upgrade. */
export interface SavedReturnPath {
  readonly vni: number;
  /** The flow's lookup key as 32-bit words: client and task addresses, ports and network. */
  readonly key: readonly number[];
  readonly isDatagram: boolean;
  readonly mac: readonly [high: number, low: number];
  readonly state: number;
  readonly next: number;
  readonly idleMs: number;
}

/**
 * `conflict`: another node already forwards a flow with these addresses and ports. `other`: the packet is not tracked.
 */
export type LearnResult = 'learned' | 'conflict' | 'other';

/** Remembers which node forwarded each external client's flow, and addresses the task's replies to that node. */
export class ReturnPaths {
  readonly #connections: ReturnPathTable;
  /** UDP has its own table, so that a flood of spoofed datagrams cannot evict TCP connections. */
  readonly #datagrams: ReturnPathTable;
  readonly #fragments: ReturnPathTable;
  readonly #isKnownMac: (slot: number, macHigh: number, macLow: number) => boolean;
  /**
   * The flow lookup key of the most recently parsed packet. Words 0 to 3 hold the client's address, and 4 to 7 the
   * task's.
   */
  readonly key = new Int32Array(RETURN_WORDS);
  // Parsers that write a packet's addresses directly into `key`. The one for replies swaps source and destination.
  readonly #request = new VipPacket(this.key.subarray(0, 4), this.key.subarray(4, 8));
  readonly #reply = new VipPacket(this.#request.destination, this.#request.source);
  /** The TCP sequence number of the last packet. */
  sequence = 0;
  #isUsed = false;
  #protocol = 0;
  #flags = 0;
  #acknowledgment = 0;
  #payloadBytes = 0;
  /** Whether the last packet was an ICMP error, in which case `key` describes the packet embedded in it. */
  #isQuoted = false;

  /**
   * @param isKnownMac Whether the node with this MAC is still in the forwarding table. If not, other nodes may reuse
   * the addresses and ports of the flows that it forwarded.
   * @param capacity Maximum number of flows per protocol; must be a power of 2.
   */
  constructor(
    seed: number,
    isKnownMac: (slot: number, macHigh: number, macLow: number) => boolean,
    capacity = RETURNS_MAX,
  ) {
    this.#connections = new ReturnPathTable(seed, capacity);
    this.#datagrams = new ReturnPathTable(seed, capacity);
    this.#fragments = new ReturnPathTable(seed, RETURN_FRAGMENTS_MAX);
    this.#isKnownMac = isKnownMac;
  }

  /** Records the source MAC of a frame from an external client to a local task, as the next hop for replies. */
  learn(batch: PacketBatch, slot: number, frame: number, end: number, nowMs: number): LearnResult {
    const { view } = batch;
    if (!this.#read(view, slot, frame, end, this.#request) || !this.#request.isFirst)
      return 'other';
    this.#isUsed = true;
    const table = this.#table();
    const macHigh = view.getUint16(frame + ETHERNET_SOURCE_OFFSET);
    const macLow = view.getInt32(frame + ETHERNET_SOURCE_OFFSET + 2);
    let at = table.find(this.key);
    const isKnown = at !== -1 && table.macLow[at] === macLow && table.macHigh[at] === macHigh;
    if (at === -1) at = table.insert(this.key, OPEN);
    else if (!isKnown && this.#isActive(table, at, slot, nowMs)) return 'conflict';
    if (!isKnown || (this.isSyn && isOver(table.state[at] as number))) {
      table.state[at] = OPEN;
      table.next[at] = this.sequence + (this.isSyn ? 1 : 0);
    }
    table.macHigh[at] = macHigh;
    table.macLow[at] = macLow;
    table.lastMs[at] = nowMs;
    if (this.#protocol === PROTOCOL_TCP) this.#trackClient(table, at);
    return 'learned';
  }

  /**
   * Addresses a task's reply to the node that forwarded the external client's flow, by rewriting the destination MAC.
   * @returns False if the flow is unknown.
   */
  steer(batch: PacketBatch, slot: number, frame: number, end: number, nowMs: number): boolean {
    const { view } = batch;
    const reply = this.#reply;
    if (!this.#isUsed || !this.#read(view, slot, frame, end, reply)) return false;
    const table = reply.isFirst ? this.#table() : this.#fragments;
    const at = table.find(this.key);
    if (at === -1) return false;
    const macHigh = table.macHigh[at] as number;
    const macLow = table.macLow[at] as number;
    view.setUint16(frame, macHigh);
    view.setInt32(frame + 2, macLow);
    if (!reply.isFirst || this.#isQuoted) return true;
    // A task's reply resets the idle timer of a UDP flow, whose client may only be receiving. TCP does not need this,
    // because keep-alives from the client's side reset the timer.
    if (this.#protocol === PROTOCOL_UDP) table.lastMs[at] = nowMs;
    else this.#trackTask(table, at);
    if (reply.isFragment) this.#rememberFragments(macHigh, macLow, nowMs);
    return true;
  }

  /**
   * Exports the entries for the next process during an upgrade.
   * @param vniOf Maps a local network index to its VXLAN id.
   * @param sinceMs If given, exports only entries used since then, including closed ones.
   */
  *save(
    vniOf: (slot: number) => number | undefined,
    nowMs: number,
    sinceMs?: number,
  ): Generator<SavedReturnPath> {
    for (const table of [this.#connections, this.#datagrams])
      for (const at of findUsed(table.state)) {
        const state = table.state[at] as number;
        if (sinceMs === undefined ? isOver(state) : (table.lastMs[at] as number) < sinceMs)
          continue;
        const key = table.keyAt(at);
        const vni = vniOf(key[RETURN_SLOT] as number);
        if (vni === undefined) continue;
        yield {
          vni,
          key,
          state,
          isDatagram: table === this.#datagrams,
          mac: [table.macHigh[at] as number, table.macLow[at] as number],
          next: table.next[at] as number,
          idleMs: Math.max(0, Math.round(nowMs - (table.lastMs[at] as number))),
        };
      }
  }

  /** Imports an entry that the previous process exported with `save`, replacing any with the same key. */
  restore(saved: SavedReturnPath, slot: number, nowMs: number): void {
    const table = saved.isDatagram ? this.#datagrams : this.#connections;
    this.#isUsed = true;
    this.key.set(saved.key);
    this.key[RETURN_SLOT] = slot;
    const found = table.find(this.key);
    const at = found === -1 ? table.insert(this.key, saved.state) : found;
    table.state[at] = saved.state;
    [table.macHigh[at], table.macLow[at]] = saved.mac;
    table.next[at] = saved.next;
    table.lastMs[at] = nowMs - saved.idleMs;
  }

  get isSyn(): boolean {
    return (this.#flags & (TCP_SYN | TCP_ACK | TCP_RST)) === TCP_SYN;
  }

  get isDatagram(): boolean {
    return this.#protocol === PROTOCOL_UDP;
  }

  #table(): ReturnPathTable {
    return this.#protocol === PROTOCOL_TCP ? this.#connections : this.#datagrams;
  }

  #isActive(table: ReturnPathTable, at: number, slot: number, nowMs: number): boolean {
    const state = table.state[at] as number;
    if (state === CLOSED || (state & RESET) !== 0) return false;
    const timeoutMs = state === (CLOSED | TASK_FIN_FIRST) ? TIME_WAIT_MS : IDLE_MS_MAX;
    return (
      nowMs - (table.lastMs[at] as number) < timeoutMs &&
      this.#isKnownMac(slot, table.macHigh[at] as number, table.macLow[at] as number)
    );
  }

  #trackClient(table: ReturnPathTable, at: number): void {
    const state = table.state[at] as number;
    const next = table.next[at] as number;
    if ((this.#flags & TCP_RST) !== 0) {
      if (isNext(this.sequence, next, (state & CLIENT_FIN) !== 0)) table.state[at] = state | RESET;
    } else if ((this.#flags & TCP_SYN) === 0 && isNear(this.sequence, next)) {
      if ((this.#flags & TCP_FIN) !== 0 && isInOrder(this.sequence, this.#payloadBytes, next))
        table.state[at] = state | CLIENT_FIN;
      table.next[at] = advance(this.sequence, this.#payloadBytes, next);
    }
  }

  /**
   * Updates the tracked TCP state from a segment that the local task sent. The task is trusted, so its sequence numbers
   * are not validated, unlike those of external clients, which could be spoofed.
   */
  #trackTask(table: ReturnPathTable, at: number): void {
    let state = (table.state[at] as number) & ~RESET;
    if ((this.#flags & TCP_RST) !== 0) state |= RESET;
    else if ((this.#flags & TCP_SYN) !== 0) {
      state = OPEN;
      table.next[at] = this.#acknowledgment;
    } else {
      if (!isNear(this.#acknowledgment, table.next[at] as number))
        table.next[at] = this.#acknowledgment;
      if (acknowledgesFin(this.#acknowledgment, table.next[at] as number)) state |= CLIENT_FIN;
      if ((this.#flags & TCP_FIN) !== 0)
        state |= TASK_FIN | ((state & CLIENT_FIN) === 0 ? TASK_FIN_FIRST : 0);
    }
    table.state[at] = state;
  }

  #rememberFragments(macHigh: number, macLow: number, nowMs: number): void {
    const table = this.#fragments;
    this.key[RETURN_NUMBER] = this.#reply.identification;
    let at = table.find(this.key);
    if (at === -1) at = table.insert(this.key, OPEN);
    table.macHigh[at] = macHigh;
    table.macLow[at] = macLow;
    table.lastMs[at] = nowMs;
  }

  /**
   * Parses a packet's addresses and ports into `this.key`. A request and its reply produce the same key.
   *
   * @param packet The parser for the packet's direction: `#request` (client to task) or `#reply`.
   * @returns False if the packet belongs to no TCP or UDP flow.
   */
  #read(view: DataView, slot: number, frame: number, end: number, packet: VipPacket): boolean {
    this.key[RETURN_SLOT] = slot;
    this.#flags = 0;
    if (!packet.read(view, frame, end, view.getUint16(frame + ETHERNET_TYPE_OFFSET))) return false;
    const { is4, protocol, transport } = packet;
    this.#isQuoted = protocol === (is4 ? PROTOCOL_ICMP : PROTOCOL_ICMPV6);
    if (!this.#isQuoted) return this.#readPorts(view, packet);
    const quoted = transport + ICMP_HEADER_BYTES;
    if (packet !== this.#reply || !packet.isFirst || quoted > end) return false;
    const request = this.#request;
    return (
      (is4 ? isIcmpError : isIcmpv6Error)(view.getUint8(transport)) &&
      request.readAt(view, quoted, end, is4) &&
      request.isFirst &&
      this.#readPorts(view, request)
    );
  }

  /** Adds the ports to the flow key, or the IP identification for a non-first fragment, which has no ports. */
  #readPorts(view: DataView, packet: VipPacket): boolean {
    const { protocol, transport: at, end } = packet;
    if (protocol !== PROTOCOL_TCP && protocol !== PROTOCOL_UDP) return false;
    this.#protocol = protocol;
    if (!packet.isFirst) {
      this.key[RETURN_NUMBER] = packet.identification;
      return true;
    }
    // Reject an IPv4 total length that is shorter than the header, which the parser tolerates. 0 is valid for GSO
    // packets.
    const total = packet.is4 ? view.getUint16(packet.ip + IPV4_TOTAL_LENGTH_OFFSET) : 0;
    if (at + UDP_HEADER_BYTES > end || (total > 0 && packet.ip + total < at)) return false;
    const ports = view.getInt32(at);
    this.key[RETURN_NUMBER] = packet === this.#reply ? swapPorts(ports) : ports;
    if (protocol === PROTOCOL_UDP) return true;
    const headerBytes = decodeTcpHeader(view, at, end);
    if (typeof headerBytes !== 'number') return false;
    this.#payloadBytes = end - at - headerBytes;
    this.#acknowledgment = view.getInt32(at + 8);
    this.#flags = view.getUint8(at + TCP_FLAGS_OFFSET);
    this.sequence = view.getInt32(at + 4);
    return true;
  }
}
