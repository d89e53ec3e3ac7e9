import { hashText } from '../../../dataplane/core/hash.ts';
import type { AddressMode } from '../../../model/floating-addresses.ts';
import type { AddressEntry } from '../wire/messages.ts';
import { type Dependencies, HolderLosses, listStated } from './dependencies.ts';
import { FormerHolders, type HolderPeer } from './former-holders.ts';
import { Hearing } from './hearing.ts';
import {
  computePriority,
  countServed,
  LEAVING,
  type Standing,
  UNABLE,
  UNHEARD,
} from './priority.ts';
import { BEAT_MS, LIFETIME_MS, SILENCE_MS } from './timers.ts';

/** Standbys start up to twice this much later, so that the first claim silences the others. */
const SKEW_MS = 100;
const PROBE_MS = 100;
/** A node that has not heard a holder asks for longer, because a foreign host may be slow to answer. */
const PROBE_COUNTS = { afterHolder: 3, otherwise: 10 };
/** Nodes learn of a task at slightly different times, which must not move the address. */
const CHALLENGE_MS = 1500;
/** Nodes detect the losses of a partition one by one, so a comparison of dependencies must hold for longer. */
const RELIEF_MS = 5000;
/** The holder asks this often whether another host has the address too. */
const GUARD_MS = 2000;
/** A node that holds the address too sends a heartbeat within this time. A host that does not is foreign. */
const FOREIGN_MS = 1000;
/** The pauses between announcements grow, and the last one repeats. */
const ANNOUNCE_PAUSES_MS = [200, 800, 1000, 3000, 10_000];
/** The least time covers the successor's start, or the withdrawal of a route. */
const LINGER_MS = { min: 5000, max: 3_600_000 };
/** A holder that hears nothing leaves pauses in which a claim can end: it could not hear one. */
const UNHEARD_BEAT_MS = 2.5 * BEAT_MS;

/** A `parked` address is local to the host, but is neither answered for on the link nor seen by a routing daemon. */
export type AddressState = 'held' | 'parked' | 'none';

/** What the node knows about itself and one address. */
export interface CandidateInputs extends Standing {
  readonly address: string;
  readonly mode: AddressMode;
  readonly mac: string | undefined;
  /** The link is absent because it is down or has lost its subnet, and may return. */
  readonly isUnplugged: boolean;
  /** Probes have confirmed `servedCount`. */
  readonly isConfirmed: boolean;
  /** The node has open flows to the address's services. */
  readonly isBusy: boolean;
  readonly addressState: AddressState;
  /** Known only while the node has lost other nodes, and runs a task of each of the address's services. */
  readonly dependencies?: Dependencies | undefined;
}

/** The shell sends these on the link of each address, in this order. */
export interface CandidateOutbox {
  readonly entries: AddressEntry[];
  readonly announcements: string[];
  readonly probes: string[];
  /** The name of the link of each receipt. */
  readonly receipts: string[];
}

/** The rank is from 0 to 1, and the lowest wins. It differs between subjects, which spreads them over the nodes. */
export const rankOf = (node: string, subject: string) =>
  (hashText(`${node} ${subject}`, 0) >>> 0) / 2 ** 32;

/**
 * Decides whether this node holds one address (ADR 53).
 *
 *             the holder is silent, or outranked             no probe is answered
 *   standby ─────────────────────────────────────► claiming ─────────────────────► holding
 *      ▲      a holder, a better claim, an answer     │                               │
 *      ├──────────────────────────────────────────────┘                               │
 *      └──────────────────────────────────────────────────────────────────────────────┘
 *             a higher claim, a better holder, a foreign host, the loss of the link
 *
 * A holder that yields to a node, or loses its link, *lingers*: it parks the address until its connections have ended,
 * and its successor forwards their packets to it. In routed mode nodes do not talk, and each holds the address while it is healthy.
 */
export class Candidate {
  role: 'standby' | 'claiming' | 'holding' = 'standby';
  inputs: CandidateInputs;
  /** The node has yielded, and no successor has announced the address since, so the clients still send to this node. */
  isHandingOver = false;
  readonly #self: string;
  readonly #out: CandidateOutbox;
  readonly #hearing: Hearing;
  readonly #former = new FormerHolders();
  readonly #losses = new HolderLosses();
  #priority: number;
  /** The holder has the same priority, but reaches fewer dependencies. This node's claims then state one more. */
  #isRelieving = false;
  /** At this time a standby begins to claim, and the other roles send their next probe. */
  #dueMs: number;
  #probesLeft = 0;
  /** The last other node that was heard to hold the address. */
  #holder:
    | (HolderPeer & { readonly heardMs: number; readonly priority: number; isLingering?: true })
    | undefined;
  #foreign: { readonly mac: number; readonly sinceMs: number; heardMs: number } | undefined;
  #higherSinceMs: number | undefined;
  #defersUntilMs = 0;
  #announcement = { count: 0, dueMs: 0 };
  #lingersSinceMs: number | undefined;
  #forwardTo: number | undefined;
  #beatMs = -Infinity;
  /** The node has held the address among others, and has heard of no holder since. */
  #isIncumbent = false;
  /** The link has come back, and no holder has been heard on it yet. */
  #isReplugged = false;

  constructor(self: string, inputs: CandidateInputs, out: CandidateOutbox, nowMs: number) {
    this.#self = self;
    this.#out = out;
    this.inputs = inputs;
    this.#hearing = new Hearing(nowMs);
    this.#priority = computePriority(inputs);
    this.#dueMs = nowMs + SILENCE_MS + this.#skewMs();
    // An earlier process has left the address, and the other nodes have seen the kernel answer for it.
    if (inputs.addressState === 'held' && this.#priority > UNABLE) this.role = 'holding';
  }

  get wanted(): AddressState {
    if (this.role === 'holding') return 'held';
    return this.#lingersSinceMs === undefined ? 'none' : 'parked';
  }

  /** Packets of connections that this node does not have go to this MAC. */
  get forwardTo(): number | undefined {
    return this.#forwardTo;
  }

  /** Says why the node must find out whether its tasks answer: it holds the address, or wants it. */
  get need(): 'hold' | 'claim' | undefined {
    if (this.role === 'holding') return 'hold';
    return this.role === 'claiming' || this.#higherSinceMs !== undefined ? 'claim' : undefined;
  }

  /** Returns who else has the address at present, and how many services that node says it serves. */
  findOther(
    nowMs: number,
  ): { node?: string; mac: number; servedCount?: number | undefined } | undefined {
    if (this.role === 'holding') return undefined;
    if (this.#foreign && nowMs - this.#foreign.heardMs < GUARD_MS)
      return { mac: this.#foreign.mac };
    const holder = this.#holder;
    if (holder === undefined || holder.isLingering || nowMs - holder.heardMs >= GUARD_MS)
      return undefined;
    return { node: holder.node, mac: holder.mac, servedCount: countServed(holder.priority) };
  }

  update(inputs: CandidateInputs, nowMs: number): void {
    const [before, priority] = [this.inputs, this.#priority];
    this.inputs = inputs;
    this.#priority = computePriority(inputs);
    if (inputs.mode === 'link') {
      if (inputs.link === undefined) this.#onLinkAbsent(nowMs);
      else if (before.link === undefined) this.#onLinkBack(nowMs);
      if (inputs.mac !== before.mac) this.#announceFrom(nowMs);
      if (this.#priority !== priority || inputs.mac !== before.mac) this.#beat(nowMs);
      return;
    }
    const isHealthy = this.#priority > LEAVING && inputs.servedCount > 0 && !inputs.isDrained;
    if (isHealthy) this.#lingersSinceMs = undefined;
    else if (this.role === 'holding') this.#lingersSinceMs = nowMs;
    this.role = isHealthy ? 'holding' : 'standby';
  }

  /** Returns whether `onBeat` has something to send. */
  get isBeating(): boolean {
    return this.inputs.mode === 'link' && this.#priority > UNABLE && this.wanted !== 'none';
  }

  onBeat(nowMs: number): void {
    const isSlow = this.role === 'holding' && this.#hearing.isSilent(nowMs);
    if (!isSlow || nowMs - this.#beatMs >= UNHEARD_BEAT_MS) this.#beat(nowMs);
  }

  /** Any message of another node has arrived on the link. Call it before `onEntry`. */
  onFrame(nowMs: number): void {
    this.#hearing.onFrame(nowMs);
    if (this.role === 'holding' && this.#hearing.isProven(nowMs)) this.#isIncumbent = true;
  }

  onEntry(peer: HolderPeer, { kind, priority }: AddressEntry, nowMs: number): void {
    if (kind === 'hold') this.#onHold(peer, priority, nowMs);
    else if (kind === 'claim') this.#onClaim(peer, priority, nowMs);
    else if (kind === 'missing') this.#losses.onMissing(peer.node, priority, nowMs);
    else {
      if (this.#holder?.node === peer.node) this.#holder.isLingering = true;
      this.#former.onLinger(peer, this.role === 'holding', nowMs);
    }
  }

  /** Another host has said by ARP or neighbour discovery that it has the address. */
  onAnswer(mac: number, nowMs: number): void {
    this.isHandingOver = false;
    const heardAgoMs = this.#holder?.mac === mac ? nowMs - this.#holder.heardMs : Infinity;
    if (this.role === 'holding') {
      if (heardAgoMs >= SILENCE_MS) this.#suspect(mac, nowMs);
      else this.#defend(nowMs);
    } else if (heardAgoMs < LIFETIME_MS + GUARD_MS) {
      // The holder's data process is restarting or dead, or it has not parked the address yet.
      this.#probesLeft = PROBE_COUNTS.afterHolder;
    } else {
      this.#foreign = { mac, sinceMs: nowMs, heardMs: nowMs };
      this.#standBy(nowMs);
    }
  }

  onTime(nowMs: number): void {
    const { address, mode, addressState, isBusy } = this.inputs;
    const lingeredMs = nowMs - (this.#lingersSinceMs ?? nowMs);
    const isNeeded = isBusy || this.#forwardTo !== undefined;
    if (lingeredMs >= (isNeeded ? LINGER_MS.max : LINGER_MS.min)) this.#lingersSinceMs = undefined;
    if (mode === 'routed') return;
    if (nowMs >= this.#dueMs) this.#onDue(nowMs);
    this.#former.onTime(nowMs);
    this.#forwardTo = this.wanted === 'none' ? undefined : this.#former.findNext(nowMs);
    if (this.role !== 'holding' || addressState !== 'held' || nowMs < this.#announcement.dueMs)
      return;
    const { count } = this.#announcement;
    const pauseMs = ANNOUNCE_PAUSES_MS[Math.min(count, ANNOUNCE_PAUSES_MS.length - 1)] as number;
    this.#announcement = { count: count + 1, dueMs: nowMs + pauseMs };
    this.#out.announcements.push(address);
  }

  /** The heartbeats and the shell's renewals are frequent enough for all other timers. */
  get dueMs(): number {
    return this.inputs.mode === 'link' && this.#priority > LEAVING ? this.#dueMs : Infinity;
  }

  #onDue(nowMs: number): void {
    if (this.role === 'holding') {
      const isSuspicious = nowMs - (this.#foreign?.heardMs ?? -Infinity) < FOREIGN_MS;
      this.#dueMs = nowMs + (isSuspicious ? BEAT_MS : GUARD_MS);
      this.#out.probes.push(this.inputs.address);
    } else if (this.#priority <= LEAVING) this.#standBy(nowMs);
    else if (this.role === 'claiming' && this.#probesLeft === 0) this.#take(nowMs);
    else {
      // After a switch has restarted, the others ask for longer than the former holder.
      const knowsHolder = this.#isIncumbent || (this.#holder !== undefined && !this.#isReplugged);
      const isBrief = knowsHolder && this.#foreign === undefined;
      if (this.role === 'standby')
        this.#probesLeft = isBrief ? PROBE_COUNTS.afterHolder : PROBE_COUNTS.otherwise;
      this.role = 'claiming';
      // Probes are counted and not timed, so a process that stalls still sends them all.
      this.#probesLeft -= 1;
      this.#dueMs = nowMs + PROBE_MS;
      this.#send('claim', this.#claimPriority);
      this.#out.probes.push(this.inputs.address);
    }
  }

  #onLinkAbsent(nowMs: number): void {
    if (!this.inputs.isUnplugged) this.#lingersSinceMs = undefined;
    else if (this.role === 'holding') this.#lingersSinceMs = nowMs;
    this.#higherSinceMs = undefined;
    this.#standBy(nowMs);
  }

  #onLinkBack(nowMs: number): void {
    this.#isReplugged = true;
    if (this.#isIncumbent) this.#dueMs = nowMs;
    else this.#standBy(nowMs);
  }

  #take(nowMs: number): void {
    this.#former.onTake(this.#holder, nowMs);
    this.#hearing.onTake(nowMs);
    this.role = 'holding';
    this.#isRelieving = false;
    this.#holder = this.#lingersSinceMs = this.#foreign = this.#higherSinceMs = undefined;
    this.#dueMs = nowMs + GUARD_MS;
    this.#announceFrom(nowMs);
    this.#beat(nowMs);
  }

  #onHold(peer: HolderPeer, priority: number, nowMs: number): void {
    const known = this.#holder;
    this.#former.onHold(peer);
    // A deaf node cannot learn that it has been replaced, and goes on beside the holder.
    const hasBetter =
      known && !known.isLingering && known.node !== peer.node && known.priority > priority;
    if (hasBetter && this.role !== 'holding' && nowMs - known.heardMs < SILENCE_MS) return;
    this.#holder = { ...peer, priority, heardMs: nowMs };
    this.#isReplugged = false;
    if (this.#foreign?.mac === peer.mac || this.role !== 'holding') this.#foreign = undefined;
    if (this.role === 'holding') {
      this.#defend(nowMs);
      if (!this.#isOutranked(peer, priority, this.#statedPriority(nowMs))) return;
      // The winner must hear of the conflict too, so that it announces the address again.
      this.#beat(nowMs);
      this.#yield(nowMs);
      return;
    }
    this.#isIncumbent = false;
    this.#isRelieving =
      priority === this.#priority &&
      priority > LEAVING &&
      this.#losses.canRelieve(peer.node, this.inputs.dependencies, nowMs);
    const isHigher =
      this.#claimPriority > Math.max(priority, LEAVING) && nowMs >= this.#defersUntilMs;
    this.#higherSinceMs = isHigher ? (this.#higherSinceMs ?? nowMs) : undefined;
    const gracePeriodMs = priority === LEAVING ? 0 : this.#isRelieving ? RELIEF_MS : CHALLENGE_MS;
    const isSure = this.inputs.isConfirmed || priority === LEAVING;
    if (!isSure || nowMs - (this.#higherSinceMs ?? Infinity) < gracePeriodMs) this.#standBy(nowMs);
    else if (this.role === 'claiming') this.#probesLeft = PROBE_COUNTS.afterHolder;
    else this.#dueMs = Math.min(this.#dueMs, nowMs + this.#skewMs());
  }

  #onClaim(peer: HolderPeer, priority: number, nowMs: number): void {
    const isHolding = this.role === 'holding';
    if (
      isHolding ? priority > this.#priority : this.#isOutranked(peer, priority, this.#claimPriority)
    ) {
      this.#defersUntilMs = nowMs + SILENCE_MS;
      if (isHolding) this.#yield(nowMs);
      else this.#standBy(nowMs);
    }
    if (isHolding) this.#beat(nowMs);
  }

  /** Another node has drawn the clients to itself. One that hears nothing will do so again, and gets an answer at once. */
  #defend(nowMs: number): void {
    this.#announceFrom(nowMs);
    const isDeaf = (this.#holder?.priority ?? Infinity) <= UNHEARD.incumbent;
    if (
      isDeaf &&
      this.#statedPriority(nowMs) > UNHEARD.incumbent &&
      this.inputs.addressState === 'held'
    )
      this.#out.announcements.push(this.inputs.address);
  }

  #yield(nowMs: number): void {
    this.isHandingOver = true;
    this.#lingersSinceMs = nowMs;
    this.#isIncumbent = false;
    this.#standBy(nowMs);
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

  #beat(nowMs: number): void {
    if (!this.isBeating) return;
    this.#beatMs = nowMs;
    this.#send(this.role === 'holding' ? 'hold' : 'linger', this.#statedPriority(nowMs));
    if (this.role === 'holding')
      for (const hash of listStated(this.inputs.dependencies)) this.#send('missing', hash);
  }

  get #claimPriority(): number {
    return this.#priority + Number(this.#isRelieving);
  }

  #statedPriority(nowMs: number): number {
    if (this.#priority === LEAVING || this.#hearing.isProven(nowMs)) return this.#priority;
    return this.#isIncumbent ? UNHEARD.incumbent : UNHEARD.newcomer;
  }

  #send(kind: AddressEntry['kind'], priority: number): void {
    this.#out.entries.push({ kind, address: this.inputs.address, priority });
  }

  #isOutranked({ node }: HolderPeer, priority: number, ownPriority: number): boolean {
    if (priority !== ownPriority) return priority > ownPriority;
    const { address } = this.inputs;
    const order = rankOf(node, address) - rankOf(this.#self, address);
    return order === 0 ? node < this.#self : order < 0;
  }

  #skewMs(): number {
    const { address, isDrained, servedCount } = this.inputs;
    return SKEW_MS * (rankOf(this.#self, address) + Number(isDrained || servedCount === 0));
  }
}
