import type { AddressMode } from '../../../base/floating-addresses.js';
import { hashText } from '../../core/hash.js';
import type { Entry } from '../wire/messages.js';

/** The kernel deletes an address this long after its last renewal. */
export const LIFETIME_MS = 10_000;
export const BEAT_MS = 200;
/** A standby asks the link after three missed heartbeats. */
const SILENCE_MS = 3 * BEAT_MS;
/** Standbys start up to twice this much later, so that the first claim silences the others. */
const SKEW_MS = 100;
const PROBE_MS = 100;
/** A node that has not heard a holder asks for longer, because a foreign host may be slow to answer. */
const PROBE_COUNTS = { afterHolder: 3, otherwise: 10 };
/** Nodes learn of a task at slightly different times, which must not move the address. */
const CHALLENGE_MS = 1500;
/** The holder asks this often whether another host has the address too. */
const GUARD_MS = 2000;
/** A node that holds the address too sends a heartbeat within this time. A host that does not is foreign. */
const FOREIGN_MS = 1000;
/** The pauses between announcements grow, and the last one repeats. */
const ANNOUNCE_PAUSES_MS = [200, 800, 1000, 3000, 10_000];
/** The least time covers the successor's start, or the withdrawal of a route. */
const LINGER_MS = { min: 5000, max: 3_600_000 };
/** The holder stops forwarding when its predecessor has been silent for this long. */
const FORWARD_MS = 5000;

const UNABLE = 0;
const LEAVING = 1;
const SERVED_MAX = 100;

/** A `parked` address is local to the host, but is neither answered for on the link nor seen by a routing daemon. */
export type Place = 'held' | 'parked' | 'none';

/** This is what the node knows about itself and one address. */
export interface Situation {
  readonly address: string;
  readonly mode: AddressMode;
  /** The address would go on this link. It is absent if the node cannot hold the address. */
  readonly link: string | undefined;
  /** The node has the ports open and reaches a task for this many of the address's services. */
  readonly servedCount: number;
  readonly isDrained: boolean;
  /** The host shuts down, or the node leaves the swarm. */
  readonly isLeaving: boolean;
  /** The node has open flows to the address's services. */
  readonly isBusy: boolean;
  /** The kernel has the address here. */
  readonly place: Place;
}

/** The shell sends these on the link of each address, in this order. */
export interface Outbox {
  readonly entries: Entry[];
  readonly announcements: string[];
  readonly probes: string[];
}

export interface Peer {
  readonly node: string;
  readonly mac: number;
}

function fitnessOf({ link, isLeaving, isDrained, servedCount }: Situation): number {
  if (link === undefined) return UNABLE;
  return isLeaving ? LEAVING : 2 + Number(!isDrained) + 2 * Math.min(servedCount, SERVED_MAX);
}

/**
 * Decides whether this node holds one address (ADR 53).
 *
 *             the holder is silent, or less fit              no probe is answered
 *   standby ─────────────────────────────────────► claiming ─────────────────────► holding
 *      ▲      a holder, a better claim, an answer     │                               │
 *      ├──────────────────────────────────────────────┘                               │
 *      └──────────────────────────────────────────────────────────────────────────────┘
 *             a fitter claim, a better holder, a foreign host, the loss of the link
 *
 * A holder that yields to a claim *lingers*: it parks the address until its connections have ended, and its successor
 * forwards their packets to it. In routed mode nodes do not talk, and each holds the address while it is healthy.
 */
export class Candidate {
  role: 'standby' | 'claiming' | 'holding' = 'standby';
  situation: Situation;
  readonly #self: string;
  readonly #out: Outbox;
  #fitness: number;
  /** At this time a standby begins to claim, and the other roles send their next probe. */
  #dueMs: number;
  #probesLeft = 0;
  /** This is the last other node that was heard to hold the address. */
  #holder: (Peer & { readonly heardMs: number; lingeredMs?: number }) | undefined;
  #foreign: { readonly mac: number; readonly sinceMs: number; heardMs: number } | undefined;
  #fitterSinceMs: number | undefined;
  #defersUntilMs = 0;
  #announcement = { count: 0, dueMs: 0 };
  #lingersSinceMs: number | undefined;
  #forward: { readonly mac: number; heardMs: number } | undefined;

  constructor(self: string, situation: Situation, out: Outbox, nowMs: number) {
    this.#self = self;
    this.#out = out;
    this.situation = situation;
    this.#fitness = fitnessOf(situation);
    this.#dueMs = nowMs + SILENCE_MS + this.#skewMs();
    // An earlier process has left the address, and the other nodes have seen the kernel answer for it.
    if (situation.place === 'held' && this.#fitness > UNABLE) this.role = 'holding';
  }

  get wanted(): Place {
    if (this.role === 'holding') return 'held';
    return this.#lingersSinceMs === undefined ? 'none' : 'parked';
  }

  /** Packets of connections that this node does not have go to this MAC. */
  get forwardTo(): number | undefined {
    return this.#forward?.mac;
  }

  /** Returns who else has the address at present. */
  findOther(nowMs: number): { readonly node?: string; readonly mac: number } | undefined {
    if (this.#foreign && nowMs - this.#foreign.heardMs < GUARD_MS && this.role !== 'holding')
      return { mac: this.#foreign.mac };
    const holder = this.#holder;
    const isHeard = holder && nowMs - holder.heardMs < GUARD_MS && holder.lingeredMs === undefined;
    return isHeard && this.role !== 'holding' ? holder : undefined;
  }

  update(situation: Situation, nowMs: number): void {
    const before = this.#fitness;
    this.situation = situation;
    this.#fitness = fitnessOf(situation);
    if (situation.mode === 'link') {
      if (this.#fitness !== before) this.beat();
      return;
    }
    const isHealthy = this.#fitness > LEAVING && situation.servedCount > 0 && !situation.isDrained;
    if (isHealthy) this.#lingersSinceMs = undefined;
    else if (this.role === 'holding') this.#lingersSinceMs = nowMs;
    this.role = isHealthy ? 'holding' : 'standby';
  }

  /** Returns whether `beat` has something to send. */
  get isBeating(): boolean {
    return this.situation.mode === 'link' && this.wanted !== 'none';
  }

  beat(): void {
    if (this.isBeating) this.#send(this.role === 'holding' ? 'hold' : 'linger');
  }

  onEntry(peer: Peer, { kind, fitness }: Entry, nowMs: number): void {
    if (kind === 'hold') this.#onHold(peer, fitness, nowMs);
    else if (kind === 'claim') this.#onClaim(peer, fitness, nowMs);
    else {
      if (this.#holder?.mac === peer.mac) this.#holder.lingeredMs = nowMs;
      if (this.#forward?.mac === peer.mac) this.#forward.heardMs = nowMs;
    }
  }

  /** Another host has said by ARP or neighbour discovery that it has the address. */
  onAnswer(mac: number, nowMs: number): void {
    const heardAgoMs = this.#holder?.mac === mac ? nowMs - this.#holder.heardMs : Infinity;
    if (this.role === 'holding') {
      if (heardAgoMs >= SILENCE_MS) this.#suspect(mac, nowMs);
      else this.#announceFrom(nowMs);
    } else if (heardAgoMs < LIFETIME_MS + GUARD_MS) {
      // The holder's data process is restarting or dead, or it has not parked the address yet.
      this.#probesLeft = PROBE_COUNTS.afterHolder;
    } else {
      this.#foreign = { mac, sinceMs: nowMs, heardMs: nowMs };
      this.#standBy(nowMs);
    }
  }

  onTime(nowMs: number): void {
    const { address, mode, place, isBusy } = this.situation;
    const lingeredMs = nowMs - (this.#lingersSinceMs ?? nowMs);
    if (lingeredMs >= (isBusy ? LINGER_MS.max : LINGER_MS.min)) this.#lingersSinceMs = undefined;
    if (this.wanted === 'none' || nowMs - (this.#forward?.heardMs ?? nowMs) > FORWARD_MS)
      this.#forward = undefined;
    if (mode === 'routed') return;
    if (nowMs >= this.#dueMs) this.#onDue(nowMs);
    if (this.role !== 'holding' || place !== 'held' || nowMs < this.#announcement.dueMs) return;
    const { count } = this.#announcement;
    const pauseMs = ANNOUNCE_PAUSES_MS[Math.min(count, ANNOUNCE_PAUSES_MS.length - 1)] as number;
    this.#announcement = { count: count + 1, dueMs: nowMs + pauseMs };
    this.#out.announcements.push(address);
  }

  /** The heartbeats and the shell's renewals are frequent enough for all other timers. */
  get dueMs(): number {
    return this.situation.mode === 'link' && this.#fitness > LEAVING ? this.#dueMs : Infinity;
  }

  #onDue(nowMs: number): void {
    if (this.role === 'holding') {
      const isSuspicious = nowMs - (this.#foreign?.heardMs ?? -Infinity) < FOREIGN_MS;
      this.#dueMs = nowMs + (isSuspicious ? BEAT_MS : GUARD_MS);
      this.#out.probes.push(this.situation.address);
    } else if (this.#fitness <= LEAVING) this.#standBy(nowMs);
    else if (this.role === 'claiming' && this.#probesLeft === 0) this.#take(nowMs);
    else {
      const knowsHolder = this.#holder !== undefined && this.#foreign === undefined;
      if (this.role === 'standby')
        this.#probesLeft = knowsHolder ? PROBE_COUNTS.afterHolder : PROBE_COUNTS.otherwise;
      this.role = 'claiming';
      // Probes are counted and not timed, so a process that stalls still sends them all.
      this.#probesLeft -= 1;
      this.#dueMs = nowMs + PROBE_MS;
      this.#send('claim');
      this.#out.probes.push(this.situation.address);
    }
  }

  #take(nowMs: number): void {
    const { mac = 0, lingeredMs = -Infinity } = this.#holder ?? {};
    this.#forward = nowMs - lingeredMs < FORWARD_MS ? { mac, heardMs: nowMs } : undefined;
    this.role = 'holding';
    this.#lingersSinceMs = this.#foreign = this.#fitterSinceMs = undefined;
    this.#dueMs = nowMs + GUARD_MS;
    this.#announceFrom(nowMs);
    this.beat();
  }

  #onHold(peer: Peer, fitness: number, nowMs: number): void {
    this.#holder = { ...peer, heardMs: nowMs };
    if (this.#foreign?.mac === peer.mac || this.role !== 'holding') this.#foreign = undefined;
    if (this.role === 'holding') {
      this.#announceFrom(nowMs);
      if (!this.#isOutranked(peer, fitness)) return;
      // The winner must hear of the conflict too, so that it announces the address again.
      this.beat();
      this.#standBy(nowMs);
      return;
    }
    const isFitter = this.#fitness > Math.max(fitness, LEAVING) && nowMs >= this.#defersUntilMs;
    this.#fitterSinceMs = isFitter ? (this.#fitterSinceMs ?? nowMs) : undefined;
    const patienceMs = fitness === LEAVING ? 0 : CHALLENGE_MS;
    if (nowMs - (this.#fitterSinceMs ?? Infinity) < patienceMs) this.#standBy(nowMs);
    else if (this.role === 'claiming') this.#probesLeft = PROBE_COUNTS.afterHolder;
    else this.#dueMs = Math.min(this.#dueMs, nowMs + this.#skewMs());
  }

  #onClaim(peer: Peer, fitness: number, nowMs: number): void {
    const isHolding = this.role === 'holding';
    if (isHolding ? fitness > this.#fitness : this.#isOutranked(peer, fitness)) {
      if (isHolding) this.#lingersSinceMs = nowMs;
      this.#defersUntilMs = nowMs + SILENCE_MS;
      this.#standBy(nowMs);
    }
    if (isHolding) this.beat();
  }

  #suspect(mac: number, nowMs: number): void {
    const known = this.#foreign;
    const isKnown = known !== undefined && nowMs - known.heardMs < FOREIGN_MS;
    const sinceMs = isKnown ? known.sinceMs : nowMs;
    this.#foreign = { mac, sinceMs, heardMs: nowMs };
    if (nowMs - sinceMs >= FOREIGN_MS) this.#standBy(nowMs);
    else this.#dueMs = Math.min(this.#dueMs, nowMs + BEAT_MS);
    // If the other host falls silent, the clients that have heard it need an announcement.
    this.#announceFrom(nowMs + FOREIGN_MS);
  }

  #announceFrom(dueMs: number): void {
    this.#announcement = { count: 0, dueMs };
  }

  #standBy(nowMs: number): void {
    this.role = 'standby';
    this.#dueMs = nowMs + SILENCE_MS + this.#skewMs();
  }

  #send(kind: Entry['kind']): void {
    this.#out.entries.push({ kind, address: this.situation.address, fitness: this.#fitness });
  }

  #isOutranked({ node }: Peer, fitness: number): boolean {
    if (fitness !== this.#fitness) return fitness > this.#fitness;
    const order = this.#rankOf(node) - this.#rankOf(this.#self);
    return order === 0 ? node < this.#self : order < 0;
  }

  /** The rank is from 0 to 1, and the lowest wins. It differs between addresses, which spreads them over the nodes. */
  #rankOf(node: string): number {
    return (hashText(`${node} ${this.situation.address}`, 0) >>> 0) / 2 ** 32;
  }

  #skewMs(): number {
    const { isDrained, servedCount } = this.situation;
    return SKEW_MS * (this.#rankOf(this.#self) + Number(isDrained || servedCount === 0));
  }
}
