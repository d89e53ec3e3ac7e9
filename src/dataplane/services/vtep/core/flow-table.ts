import { mixHash } from '../../../core/hash.ts';
import { IDLE_MS } from '../../policy.ts';

/** Flows through VIPs that one node tracks; a new one beyond evicts another, see `victim`. */
export const VIP_FLOWS_MAX = 65_536;

// Words of a flow. Addresses take four, IPv4 mapped into IPv6; ports are client << 16 | service.
export const CLIENT = 0;
export const VIP = 4;
export const BACKEND = 8;
export const PORTS = 12;
/** Segment slot << 8 | IP protocol. */
export const SEGMENT_PROTOCOL = 13;
/** The ports between client and backend. The client's differs from that in `PORTS` after a collision. */
export const BACKEND_PORTS = 14;
export const FLOW_WORDS = 15;

// States of a flow; 0 is a free entry.
export const TCP_OPENING = 1;
export const TCP_OPEN = 2;
export const TCP_CLOSING = 3;
export const TCP_CLOSED = 4;
export const UDP_FLOW = 5;

// What the two sides of a connection have sent. Masked with a side, each gives the bit of that side.
export const CLIENT_SIDE = 0b01_01_01;
export const BACKEND_SIDE = 0b10_10_10;
export const SENT_FIN = 0b00_00_11;
/** The reset has closed an open connection, which further packets of the same side revive. */
export const SENT_RESET = 0b00_11_00;
/** The client has sent a SYN in an open connection, so the backend may begin a new one. */
export const SENT_SYN = 0b01_00_00;

// Request and response of a TCP connection, as far as they matter for the backend's health.
const NO_REQUEST = 0;
const WAITING = 1;
const FINISHED = 2;
/** The flow counts as `silent` until its answer comes. */
export const OVERDUE = 3;
/** The backend has closed the connection before any request. */
export const UNASKED = 4;

const IDLE_MS_BY_STATE: readonly number[] = [
  0,
  IDLE_MS.opening,
  IDLE_MS.open,
  IDLE_MS.closing,
  IDLE_MS.reset,
  IDLE_MS.udp,
];

const NONE = -1;
/** Flows compared to find one to evict. */
const VICTIMS_SAMPLED = 32;
/** Entries checked for expiry per call of `nextIdle`. */
const SWEEP_STEPS = 2;

/**
 * Flows through VIPs, indexed by the addresses and ports of either direction: typed arrays of fixed
 * capacity with two hash chains, allocated with the first flow.
 */
export class FlowTable {
  readonly #capacity: number;
  readonly #seed: number;
  #words = new Int32Array(0);
  #vipNext = new Int32Array(0);
  #backendNext = new Int32Array(0);
  #vipHeads = new Int32Array(0);
  #backendHeads = new Int32Array(0);
  #free = new Int32Array(0);
  #freeCount = 0;
  #hand = 0;
  state = new Uint8Array(0);
  lastMs = new Float64Array(0);
  /** Bits of `SENT_FIN`, `SENT_RESET` and `SENT_SYN`. */
  ends = new Uint8Array(0);
  /** 1 if the client and the backend are the same endpoint. */
  hairpin = new Uint8Array(0);
  ticket = new Int32Array(0);
  /** Index in `VipServices`; the ticket belongs to that service's balancer. */
  service = new Int32Array(0);
  macHigh = new Uint16Array(0);
  macLow = new Int32Array(0);
  openedMs = new Float64Array(0);
  /**
   * Highest next sequence number of client and backend, without a FIN: tells new data from retransmissions,
   * and is what a reset must carry to be accepted (RFC 9293 §3.5.3).
   */
  sequenceUp = new Int32Array(0);
  sequenceDown = new Int32Array(0);
  #exchange = new Uint8Array(0);
  // List of the waiting flows, oldest request first.
  #requestMs = new Float64Array(0);
  #previousWaiting = new Int32Array(0);
  #nextWaiting = new Int32Array(0);
  #firstWaiting = NONE;
  #lastWaiting = NONE;
  size = 0;

  /** @param capacity A power of 2. */
  constructor(seed: number, capacity = VIP_FLOWS_MAX) {
    this.#seed = seed;
    this.#capacity = capacity;
  }

  word(flow: number, at: number): number {
    return this.#words[flow * FLOW_WORDS + at] as number;
  }

  /** The flow of a packet from client to VIP, or -1. */
  findByVip(key: Int32Array): number {
    if (this.size === 0) return NONE;
    let flow = this.#vipHeads[this.#hash(key, VIP)] as number;
    while (flow !== NONE && !this.#matches(flow, key, VIP)) flow = this.#vipNext[flow] as number;
    return flow;
  }

  /** The flow of a packet from backend to client, or -1. */
  findByBackend(key: Int32Array): number {
    if (this.size === 0) return NONE;
    let flow = this.#backendHeads[this.#hash(key, BACKEND)] as number;
    while (flow !== NONE && !this.#matches(flow, key, BACKEND))
      flow = this.#backendNext[flow] as number;
    return flow;
  }

  /** @returns -1 if the table is full. */
  insert(key: Int32Array, state: number, nowMs: number): number {
    if (this.#words.length === 0) this.#allocate();
    if (this.#freeCount === 0) return NONE;
    this.#freeCount -= 1;
    const flow = this.#free[this.#freeCount] as number;
    this.#words.set(key, flow * FLOW_WORDS);
    this.#chain(flow, key);
    this.state[flow] = state;
    this.lastMs[flow] = nowMs;
    this.openedMs[flow] = nowMs;
    this.ends[flow] = 0;
    this.hairpin[flow] = 0;
    this.sequenceUp[flow] = 0;
    this.sequenceDown[flow] = 0;
    this.#exchange[flow] = NO_REQUEST;
    this.size += 1;
    return flow;
  }

  remove(flow: number): void {
    this.stopWaiting(flow);
    this.#unchain(flow);
    this.state[flow] = 0;
    this.#free[this.#freeCount] = flow;
    this.#freeCount += 1;
    this.size -= 1;
  }

  /** Gives a flow the `BACKEND_PORTS` of `key`, which must be its own otherwise. */
  movePorts(flow: number, key: Int32Array): void {
    this.#unchain(flow);
    this.#words.set(key, flow * FLOW_WORDS);
    this.#chain(flow, key);
  }

  /** @param side `CLIENT_SIDE` or `BACKEND_SIDE`. */
  hasFin(flow: number, side: number): boolean {
    return ((this.ends[flow] as number) & SENT_FIN & side) !== 0;
  }

  /** Returns whether the backend's first byte is still outstanding and has not timed out. */
  isUnanswered(flow: number): boolean {
    return (this.#exchange[flow] as number) < FINISHED;
  }

  /** Finishes an exchange that has ended in this way. @returns Whether it has. */
  takeEnd(flow: number, end: typeof OVERDUE | typeof UNASKED): boolean {
    if (this.#exchange[flow] !== end) return false;
    this.#exchange[flow] = FINISHED;
    return true;
  }

  /** When the client sent its first byte; `NaN` if it is not waiting for a response. */
  requestMs(flow: number): number {
    return this.#exchange[flow] === WAITING ? (this.#requestMs[flow] as number) : Number.NaN;
  }

  /** Called for the client's first byte. Has an effect once per flow; `nowMs` never decreases. */
  startWaiting(flow: number, nowMs: number): void {
    if (this.#exchange[flow] !== NO_REQUEST) return;
    this.#exchange[flow] = WAITING;
    this.#requestMs[flow] = nowMs;
    this.#previousWaiting[flow] = this.#lastWaiting;
    this.#nextWaiting[flow] = NONE;
    if (this.#lastWaiting === NONE) this.#firstWaiting = flow;
    else this.#nextWaiting[this.#lastWaiting] = flow;
    this.#lastWaiting = flow;
  }

  /** Called when the response has arrived, timed out, or does not matter any more. */
  stopWaiting(flow: number, end = FINISHED): void {
    const wasWaiting = this.#exchange[flow] === WAITING;
    this.#exchange[flow] = end;
    if (!wasWaiting) return;
    const previous = this.#previousWaiting[flow] as number;
    const next = this.#nextWaiting[flow] as number;
    if (previous === NONE) this.#firstWaiting = next;
    else this.#nextWaiting[previous] = next;
    if (next === NONE) this.#lastWaiting = previous;
    else this.#previousWaiting[next] = previous;
  }

  /** The flow with the oldest unanswered request, if that was sent at `ms` or earlier; else -1. */
  waitingSince(ms: number): number {
    const flow = this.#firstWaiting;
    return flow !== NONE && (this.#requestMs[flow] as number) <= ms ? flow : NONE;
  }

  isIdle(flow: number, nowMs: number): boolean {
    const state = this.state[flow] as number;
    const isHalfClosed = state === TCP_OPEN && ((this.ends[flow] as number) & SENT_FIN) !== 0;
    const idleMsMax = isHalfClosed ? IDLE_MS.halfClosed : (IDLE_MS_BY_STATE[state] as number);
    return nowMs - (this.lastMs[flow] as number) > idleMsMax;
  }

  /** Checks the next entries for expiry. @returns An expired flow, or -1. */
  nextIdle(nowMs: number): number {
    for (let step = 0; step < SWEEP_STEPS && this.size > 0; step++) {
      const flow = this.#hand;
      this.#hand = (this.#hand + 1) & (this.#capacity - 1);
      if (this.state[flow] !== 0 && this.isIdle(flow, nowMs)) return flow;
    }
    return NONE;
  }

  /** The flow to evict from a full table: among a sample, one that is closing, else the longest idle. */
  victim(): number {
    let worst = NONE;
    for (let step = 0; step < VICTIMS_SAMPLED; step++) {
      const flow = this.#hand;
      this.#hand = (this.#hand + 1) & (this.#capacity - 1);
      if (this.state[flow] === 0) continue;
      if (worst === NONE || this.#isWorse(flow, worst)) worst = flow;
    }
    return worst;
  }

  #isWorse(flow: number, than: number): boolean {
    const closing = (f: number) =>
      this.state[f] === TCP_CLOSED || this.state[f] === TCP_CLOSING ? 1 : 0;
    const difference = closing(flow) - closing(than);
    if (difference !== 0) return difference > 0;
    return (this.lastMs[flow] as number) < (this.lastMs[than] as number);
  }

  /** Called for the first flow: many nodes use no VIP. */
  #allocate(): void {
    const n = this.#capacity;
    this.#words = new Int32Array(n * FLOW_WORDS);
    this.#vipNext = new Int32Array(n);
    this.#backendNext = new Int32Array(n);
    this.#vipHeads = new Int32Array(n).fill(NONE);
    this.#backendHeads = new Int32Array(n).fill(NONE);
    this.#free = Int32Array.from({ length: n }, (_, i) => n - 1 - i);
    this.#freeCount = n;
    this.state = new Uint8Array(n);
    this.lastMs = new Float64Array(n);
    this.openedMs = new Float64Array(n);
    this.ends = new Uint8Array(n);
    this.hairpin = new Uint8Array(n);
    this.ticket = new Int32Array(n);
    this.service = new Int32Array(n);
    this.macHigh = new Uint16Array(n);
    this.macLow = new Int32Array(n);
    this.sequenceUp = new Int32Array(n);
    this.sequenceDown = new Int32Array(n);
    this.#exchange = new Uint8Array(n);
    this.#requestMs = new Float64Array(n);
    this.#previousWaiting = new Int32Array(n);
    this.#nextWaiting = new Int32Array(n);
  }

  #chain(flow: number, key: Int32Array): void {
    const to = this.#hash(key, VIP);
    this.#vipNext[flow] = this.#vipHeads[to] as number;
    this.#vipHeads[to] = flow;
    const from = this.#hash(key, BACKEND);
    this.#backendNext[flow] = this.#backendHeads[from] as number;
    this.#backendHeads[from] = flow;
  }

  #unchain(flow: number): void {
    const key = this.#words.subarray(flow * FLOW_WORDS, flow * FLOW_WORDS + FLOW_WORDS);
    unchain(this.#vipHeads, this.#vipNext, this.#hash(key, VIP), flow);
    unchain(this.#backendHeads, this.#backendNext, this.#hash(key, BACKEND), flow);
  }

  #matches(flow: number, key: Int32Array, other: number): boolean {
    const words = this.#words;
    const at = flow * FLOW_WORDS;
    const ports = portsOf(other);
    return (
      words[at + ports] === key[ports] &&
      words[at + SEGMENT_PROTOCOL] === key[SEGMENT_PROTOCOL] &&
      words[at + CLIENT + 3] === key[CLIENT + 3] &&
      words[at + other + 3] === key[other + 3] &&
      words[at + CLIENT] === key[CLIENT] &&
      words[at + CLIENT + 1] === key[CLIENT + 1] &&
      words[at + CLIENT + 2] === key[CLIENT + 2] &&
      words[at + other] === key[other] &&
      words[at + other + 1] === key[other + 1] &&
      words[at + other + 2] === key[other + 2]
    );
  }

  #hash(key: Int32Array, other: number): number {
    let hash = mixHash(this.#seed, key[portsOf(other)] as number);
    hash = mixHash(hash, key[CLIENT + 3] as number);
    hash = mixHash(hash, key[other + 3] as number);
    hash = mixHash(hash, (key[CLIENT + 2] as number) ^ (key[CLIENT + 1] as number));
    hash = mixHash(hash, (key[other + 2] as number) ^ (key[other + 1] as number));
    hash = mixHash(hash, (key[CLIENT] as number) ^ (key[SEGMENT_PROTOCOL] as number));
    return ((hash ^ (hash >>> 15)) >>> 0) & (this.#capacity - 1);
  }
}

/** The word with the ports that go with the address at `VIP` or `BACKEND`. */
export function portsOf(address: number): number {
  return address === VIP ? PORTS : BACKEND_PORTS;
}

function unchain(heads: Int32Array, nexts: Int32Array, bucket: number, flow: number): void {
  let at = heads[bucket] as number;
  if (at === flow) {
    heads[bucket] = nexts[flow] as number;
    return;
  }
  while (nexts[at] !== flow) at = nexts[at] as number;
  nexts[at] = nexts[flow] as number;
}
