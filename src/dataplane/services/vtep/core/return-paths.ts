import type { PacketBatch } from '../../../core/batch.js';
import { ETHERNET_SOURCE_OFFSET, ETHERNET_TYPE_OFFSET } from '../../../wire/ethernet.js';
import { ICMP_HEADER_BYTES, isIcmpError } from '../../../wire/icmp.js';
import { isIcmpv6Error } from '../../../wire/icmpv6.js';
import {
  IPV4_TOTAL_LENGTH_OFFSET,
  PROTOCOL_ICMP,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
} from '../../../wire/ipv4.js';
import { PROTOCOL_ICMPV6 } from '../../../wire/ipv6.js';
import {
  decodeTcpHeader,
  TCP_ACK,
  TCP_FIN,
  TCP_FLAGS_OFFSET,
  TCP_RST,
  TCP_SYN,
} from '../../../wire/tcp.js';
import { swapPorts, UDP_HEADER_BYTES } from '../../../wire/udp.js';
import { findUsed } from './find-used.js';
import { RETURN_NUMBER, RETURN_SLOT, RETURN_WORDS, ReturnPathTable } from './return-path-table.js';
import { acknowledgesFin, advance, isInOrder, isNear, isNext } from './tcp-ends.js';
import { VipPacket } from './vip-packet.js';

/** TCP connections, and as many UDP flows, for which one node remembers the return path. */
export const RETURNS_MAX = 65_536;
/** Fragmented replies tracked at a time; a task sends the fragments of one right after each other. */
const RETURN_FRAGMENTS_MAX = 1024;

/** Above the proxy's keep-alive of one minute and its UDP flow timeout of two. */
const IDLE_MS_MAX = 150_000;

// State of an entry, as flags.
const OPEN = 1;
const CLIENT_FIN = 2;
const TASK_FIN = 4;
/** Closed by both sides: another node may reuse the addresses and ports. */
const CLOSED = OPEN | CLIENT_FIN | TASK_FIN;
/** The task closed first, so that its kernel keeps the connection in TIME-WAIT. */
const TASK_FIN_FIRST = 8;
/** Another node may reuse the addresses and ports, unless the task goes on sending. */
const RESET = 16;

/**
 * Linux keeps TIME-WAIT for 60 s (RFC 9293 §3.6.1). Until then it accepts a new connection with the
 * same addresses and ports only if sequence number or timestamp are higher, which is not given when
 * another node sends the SYN.
 */
const TIME_WAIT_MS = 60_000;

const isOver = (state: number) => (state & CLOSED) === CLOSED || (state & RESET) !== 0;

/** A return path, serialized for handover to another process. */
export interface SavedReturnPath {
  readonly vni: number;
  /** The `RETURN_WORDS`. */
  readonly key: readonly number[];
  readonly isDatagram: boolean;
  readonly mac: readonly [high: number, low: number];
  readonly state: number;
  readonly next: number;
  readonly idleMs: number;
}

/** `other`: the packet needs no return path. */
export type LearnResult = 'learned' | 'conflict' | 'other';

/**
 * Return paths of flows that nodes forward with the client's source address: that address belongs to
 * no endpoint, so a task's reply is sent to the MAC that the request came from. Every packet to the
 * task refreshes the entry; a lost entry costs one retransmission.
 *
 * Two nodes may forward flows with the same client address, client port and task, because clients use
 * one port for several destinations. The second is a conflict: the caller rejects it, and the node
 * retries from another port of the client or from its own address.
 */
export class ReturnPaths {
  readonly #connections: ReturnPathTable;
  /** Separate, so that a flood of forged datagrams replaces no connection. */
  readonly #datagrams: ReturnPathTable;
  readonly #fragments: ReturnPathTable;
  readonly #isKnownMac: (slot: number, macHigh: number, macLow: number) => boolean;
  /** The key of the last packet, with the client's address in words 0 to 3 and the task's in 4 to 7. */
  readonly key = new Int32Array(RETURN_WORDS);
  // These two read a packet's addresses straight into the key.
  readonly #request = new VipPacket(this.key.subarray(0, 4), this.key.subarray(4, 8));
  readonly #reply = new VipPacket(this.#request.destination, this.#request.source);
  /** The TCP sequence number of the last packet. */
  sequence = 0;
  #isUsed = false;
  #protocol = 0;
  #flags = 0;
  #acknowledgment = 0;
  #payloadBytes = 0;
  /** The key is that of a packet quoted by an ICMP error. */
  #isQuoted = false;

  /**
   * @param isKnownMac Whether the MAC is in the FDB; entries of removed nodes cause no conflict.
   * @param capacity A power of 2.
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

  /** Called for a frame to a task whose source address belongs to no endpoint. */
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

  /** Sets the destination MAC of a task's frame to a client. @returns False if no path is known. */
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
    // TCP entries are refreshed by the client's node, which sends keep-alives; a UDP client may only
    // be receiving.
    if (this.#protocol === PROTOCOL_UDP) table.lastMs[at] = nowMs;
    else this.#trackTask(table, at);
    if (reply.isFragment) this.#rememberFragments(macHigh, macLow, nowMs);
    return true;
  }

  /** `ServiceVtep.saveFlows` describes `sinceMs`. @param vniOf Returns the VNI of a slot. */
  save(
    vniOf: (slot: number) => number | undefined,
    nowMs: number,
    sinceMs?: number,
  ): SavedReturnPath[] {
    const saved: SavedReturnPath[] = [];
    for (const table of [this.#connections, this.#datagrams])
      for (const at of findUsed(table.state)) {
        const state = table.state[at] as number;
        if (sinceMs === undefined ? isOver(state) : (table.lastMs[at] as number) < sinceMs)
          continue;
        const key = table.keyAt(at);
        const vni = vniOf(key[RETURN_SLOT] as number);
        if (vni === undefined) continue;
        saved.push({
          vni,
          key,
          state,
          isDatagram: table === this.#datagrams,
          mac: [table.macHigh[at] as number, table.macLow[at] as number],
          next: table.next[at] as number,
          idleMs: Math.round(nowMs - (table.lastMs[at] as number)),
        });
      }
    return saved;
  }

  /** Adds or replaces an entry of `save`. */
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

  /** The task is on this node, so its segments are believed: they show whether it has the connection, and what it expects. */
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
   * Reads the packet's key, which is the same for both directions.
   *
   * @param packet `#request` or `#reply`.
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

  /** Completes the key: with the ports, or a later fragment's identification. */
  #readPorts(view: DataView, packet: VipPacket): boolean {
    const { protocol, transport: at, end } = packet;
    if (protocol !== PROTOCOL_TCP && protocol !== PROTOCOL_UDP) return false;
    this.#protocol = protocol;
    if (!packet.isFirst) {
      this.key[RETURN_NUMBER] = packet.identification;
      return true;
    }
    // `end` ignores an IPv4 length below that of the header. Only 0 is valid, in a super-frame.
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
