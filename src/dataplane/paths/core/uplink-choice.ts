import type { Prng } from '../../../base/prng.js';
import type { UplinkObstacle, UplinkReport } from '../../../model/uplinks.js';
import type { PathProbe } from '../wire/messages.js';
import { Uplink } from './uplink.js';

/** Intervals between the checks of one uplink. A check and its reply take about 260 bytes. */
const INTERVAL_MS = {
  /** The active uplink. Together with `ACTIVE_FAILURE`, this leaves 0.5 s of the 3 s for the paths to move. */
  active: 300,
  /** The active uplink, after `DOUBTFUL_MISSES`. */
  doubtful: 100,
  /** The others meanwhile. The first check also wakes an idle radio. */
  rival: 250,
  /** An uplink that is recovering, or a standby that has missed a check. */
  retry: 1000,
  /** An active backup, while there is nothing to fail over to. */
  lastResort: 5000,
  /** The longest backoff of a failed uplink that is needed. */
  needed: 60_000,
  /** With the ARP traffic that it causes, a standby takes about 6 MB a month. */
  standby: 180_000,
  /** The active uplink of a metered node without traffic. */
  meteredIdle: 300_000,
};
const DOUBTFUL_MISSES = 3;
/** The time outlasts a stall of 2 s. The count keeps a pause of this process from looking like silence. */
const ACTIVE_FAILURE = { silenceMs: 2200, misses: 10 };
const STANDBY_FAILURE = { silenceMs: 5000, misses: 6 };
/** After another uplink's first reply, the active one must miss this many checks. The witness may just have returned. */
const CONFIRMING_MISSES = 6;
/** A reply is evidence for a switch for this long. */
const FRESH_MS = 1500;
/** A failed uplink is checked after this share of the time since it failed. */
const BACKOFF_SHARE = 0.1;

export interface UplinkSurroundings {
  isMetered(): boolean;
  /** Returns the peers outside the site, those that are most likely to reply first. */
  witnesses(): readonly string[];
  isWitness(peer: string): boolean;
  obstacleOf(uplink: string, witness: string | undefined): UplinkObstacle | undefined;
  sendCheck(uplink: string, peer: string, id: number): void;
}

export interface SavedUplink {
  readonly name: string;
  readonly epoch: number;
  readonly switches: number;
}

/**
 * Chooses the uplink through which this node reaches the peers outside its site (ADR 99).
 *
 * A *check* is a probe through one uplink to such a peer, the *witness*. Its reply returns the same way, so it proves
 * both directions. The active uplink is left if the host shows an obstacle, or if it stays silent while another one
 * gets replies. Silence on all uplinks changes nothing, because the witnesses may be down.
 */
export class UplinkChoice {
  /** Starts at random, and increases with each switch. It tells peers that their route to this node is stale. */
  epoch: number;
  active: Uplink;
  readonly #uplinks: readonly Uplink[];
  readonly #around: UplinkSurroundings;
  readonly #prng: Prng;
  /** The peers that have replied through a backup. Others may be on this side of a cut, behind the site's router. */
  readonly #proven = new Set<string>();
  /** The active uplink's misses when another one first replied during its silence. */
  #missesAtRival: number | undefined;
  #switches = 0;
  #hasWitness = true;
  #trafficMs = Number.NEGATIVE_INFINITY;
  #busyUntilMs = Number.NEGATIVE_INFINITY;
  #faultSinceMs = Number.POSITIVE_INFINITY;

  /** @param names At least one, in order of preference. */
  constructor(names: readonly string[], around: UplinkSurroundings, prng: Prng) {
    this.#uplinks = names.map((name) => new Uplink(name));
    this.active = this.#uplinks[0] as Uplink;
    this.#around = around;
    this.#prng = prng;
    this.epoch = this.#newId();
  }

  /** Whether a standby has neither replied to its last check nor failed yet. */
  get isCheckingStandby(): boolean {
    return this.#uplinks.some(
      (one) => one !== this.active && one.misses > 0 && one.state !== 'failed',
    );
  }

  report(): UplinkReport {
    const uplinks = this.#uplinks.map(({ name, state, obstacle }) => ({
      name,
      isActive: name === this.active.name,
      state,
      ...(state === 'failed' && { cause: obstacle ?? ('no_reply' as const) }),
    }));
    return { uplinks, switches: this.#switches };
  }

  save(): SavedUplink {
    return { name: this.active.name, epoch: this.epoch, switches: this.#switches };
  }

  restore({ name, epoch, switches }: SavedUplink, nowMs: number): void {
    const uplink = this.#uplinks.find((one) => one.name === name);
    if (uplink === undefined) return;
    this.active = uplink;
    this.epoch = epoch;
    this.#switches = switches;
    if (uplink !== this.#uplinks[0]) uplink.answeredMs = nowMs;
  }

  nextDeadlineMs(): number {
    return Math.max(0, Math.min(...this.#uplinks.map((one) => this.#dueMs(one))));
  }

  /** Call it at the deadline, and when the host's links or routes have changed. */
  tick(nowMs: number): void {
    for (const uplink of this.#uplinks) this.#evaluate(uplink, nowMs);
    this.#choose(nowMs);
    for (const uplink of this.#uplinks)
      if (this.#dueMs(uplink) <= nowMs) this.#check(uplink, nowMs);
  }

  /** @returns Whether it was the reply to a check. */
  onReply(peer: string, { id, observed }: PathProbe, nowMs: number): boolean {
    const { active } = this;
    const hadFailed = active.state === 'failed';
    const hadRival = this.#findRival(nowMs) !== undefined;
    const uplink = this.#uplinks.find((one) => one.onReply(id, peer, nowMs));
    if (uplink === undefined) return false;
    uplink.observed = observed;
    if (uplink !== this.#uplinks[0]) this.#proven.add(peer);
    if (uplink === active) {
      this.#missesAtRival = undefined;
      // The witnesses may have been down, so the failures of the standbys prove nothing.
      if (hadFailed) for (const one of this.#uplinks) if (one.failedMs !== undefined) one.reset();
    } else if (active.misses > 0 && (!hadRival || this.#missesAtRival === undefined)) {
      this.#missesAtRival = active.misses;
      active.witness = peer;
    }
    this.#choose(nowMs);
    return true;
  }

  /**
   * On a metered node, a single frame causes one check, and only continuous traffic keeps the checks running.
   *
   * @param periodMs Continuous traffic is reported at least this often.
   */
  onTraffic(periodMs: number, nowMs: number): void {
    if (!this.#around.isMetered() || !this.#hasAlternative()) return;
    const sinceMs = nowMs - this.#trafficMs;
    if (sinceMs < INTERVAL_MS.active) return;
    this.#busyUntilMs = Math.max(this.#busyUntilMs, sinceMs <= periodMs ? nowMs + periodMs : nowMs);
    this.#trafficMs = nowMs;
  }

  /** Makes a check of each uplink due. */
  checkNow(): void {
    for (const uplink of this.#uplinks) uplink.sentMs = Number.NEGATIVE_INFINITY;
  }

  onPeers(removed: readonly string[]): void {
    for (const peer of removed) this.#proven.delete(peer);
    if (!this.#hasWitness) this.checkNow();
  }

  onFaultStarted(nowMs: number): void {
    this.#faultSinceMs = nowMs;
    this.checkNow();
  }

  onFaultEnded(): void {
    for (const uplink of this.#uplinks) uplink.forgive(this.#faultSinceMs);
    this.checkNow();
  }

  #evaluate(uplink: Uplink, nowMs: number): void {
    const obstacle = this.#around.obstacleOf(uplink.name, this.active.witness);
    if (obstacle !== uplink.obstacle) uplink.reset();
    uplink.obstacle = obstacle;
    const { silenceMs, misses } = uplink === this.active ? ACTIVE_FAILURE : STANDBY_FAILURE;
    if (uplink.misses >= misses && uplink.silenceMs(nowMs) >= silenceMs + uplink.rttMs)
      uplink.failedMs ??= nowMs;
  }

  #choose(nowMs: number): void {
    const next = this.#findBetter(nowMs);
    if (next === undefined || next === this.active) return;
    if (this.active.state === 'failed') this.active.holdDown(nowMs);
    this.active = next;
    this.#missesAtRival = undefined;
    this.#switches += 1;
    this.epoch = (this.epoch + 1) >>> 0;
  }

  #findBetter(nowMs: number): Uplink | undefined {
    const { active } = this;
    const usable = this.#uplinks.filter(({ obstacle }) => obstacle === undefined);
    if (active.obstacle !== undefined || !this.#hasWitness)
      return usable.find(({ state }) => state === 'working') ?? usable[0];
    if (active.state !== 'failed')
      return usable.find((one) => this.#isPreferred(one) && one.isStable);
    const isConfirmed = active.misses - (this.#missesAtRival ?? Infinity) >= CONFIRMING_MISSES;
    return isConfirmed ? this.#findRival(nowMs) : undefined;
  }

  #findRival(nowMs: number): Uplink | undefined {
    return this.#uplinks.find((one) => one !== this.active && nowMs - one.answeredMs < FRESH_MS);
  }

  #check(uplink: Uplink, nowMs: number): void {
    uplink.sentMs = nowMs;
    if (uplink.obstacle !== undefined) return;
    const peer = this.#selectWitness(uplink);
    this.#hasWitness = peer !== undefined;
    if (peer === undefined) {
      uplink.reset();
      uplink.sentMs = nowMs;
      return;
    }
    const id = this.#newId();
    uplink.onSent(id, peer, nowMs);
    this.#around.sendCheck(uplink.name, peer, id);
  }

  /** A routine check goes to the last witness. Further ones alternate between it and the other peers in turn. */
  #selectWitness(uplink: Uplink): string | undefined {
    const around = this.#around;
    const [first, ...backups] = this.#uplinks;
    const needsProof = uplink === first && backups.some(({ state }) => state === 'working');
    const isEligible = (peer: string) => !needsProof || this.#proven.has(peer);
    const isRoutine = uplink.misses === 0 && this.active.misses <= DOUBTFUL_MISSES + 1;
    uplink.turn = isRoutine ? 0 : uplink.turn + 1;
    const { witness, turn } = uplink;
    const isKept = witness !== undefined && isEligible(witness) && around.isWitness(witness);
    if (isKept && turn % 2 === 0) return witness;
    const all = around.witnesses();
    const eligible = all.some(isEligible) ? all.filter(isEligible) : all;
    const others = eligible.length > 1 ? eligible.filter((peer) => peer !== witness) : eligible;
    return others[(isKept ? turn >> 1 : turn) % others.length];
  }

  #dueMs(uplink: Uplink): number {
    const { sentMs, obstacle } = uplink;
    if (!Number.isFinite(sentMs)) return sentMs;
    // These ticks send nothing. They only cover a lost notification from the kernel.
    if (obstacle !== undefined || !this.#hasWitness) return sentMs + INTERVAL_MS.lastResort;
    return sentMs + (uplink === this.active ? this.#activeMs() : this.#standbyMs(uplink));
  }

  #activeMs(): number {
    const { active } = this;
    if (active.state === 'failed' && this.#findRival(active.sentMs) === undefined)
      return this.#backoffMs(active);
    if (active.misses >= DOUBTFUL_MISSES) return INTERVAL_MS.doubtful;
    if (active.misses > 0 || active.sentMs < this.#busyUntilMs) return INTERVAL_MS.active;
    if (this.#around.isMetered()) return INTERVAL_MS.meteredIdle;
    const isWatched = active === this.#uplinks[0] || this.#hasAlternative();
    return isWatched ? INTERVAL_MS.active : INTERVAL_MS.lastResort;
  }

  #standbyMs(uplink: Uplink): number {
    const { active } = this;
    const areBothDown = active.state === 'failed' && uplink.state === 'failed';
    if (active.misses > DOUBTFUL_MISSES && !areBothDown) return INTERVAL_MS.rival;
    if (uplink.state === 'failed') return this.#backoffMs(uplink);
    return uplink.misses > 0 || this.#isPreferred(uplink) ? INTERVAL_MS.retry : INTERVAL_MS.standby;
  }

  #backoffMs(uplink: Uplink): number {
    const { sentMs, failedMs = sentMs } = uplink;
    if (uplink === this.#uplinks[0] && !this.#around.isMetered()) return INTERVAL_MS.retry;
    const isNeeded = this.active.state === 'failed' || this.#isPreferred(uplink);
    const maxMs = isNeeded ? INTERVAL_MS.needed : INTERVAL_MS.standby;
    return Math.min(maxMs, Math.max(INTERVAL_MS.retry, BACKOFF_SHARE * (sentMs - failedMs)));
  }

  #isPreferred(uplink: Uplink): boolean {
    return this.#uplinks.indexOf(uplink) < this.#uplinks.indexOf(this.active);
  }

  #hasAlternative(): boolean {
    return this.#uplinks.some((one) => one !== this.active && one.state !== 'failed');
  }

  #newId(): number {
    return this.#prng.nextUint32() || 1;
  }
}
