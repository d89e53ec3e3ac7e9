import type { Prng } from '../../../base/prng.ts';
import type { UplinkObstacle, UplinkReport, UplinkStatus } from '../../../model/uplinks.ts';
import type { PathProbe } from '../wire/messages.ts';
import { Uplink } from './uplink.ts';
import { LossTrials } from './uplink-loss.ts';
import { PROBE_PACE, type UplinkPace } from './uplink-pace.ts';

/** A failed uplink is checked after this share of the time since it failed. */
const BACKOFF_SHARE = 0.1;

export interface UplinkSurroundings {
  isMetered(uplink: string): boolean;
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
 * gets replies, or if it loses many checks and another one clearly does not. Silence on all uplinks changes nothing,
 * because the witnesses may be down.
 *
 * A DHCP client may remove and restore an address or route. Frames take a backup meanwhile, which is cheap to undo, but
 * the switch is reported and counted only if the gap lasts.
 */
export class UplinkChoice {
  /** Starts at random, and increases with each switch. It tells peers that their route to this node is stale. */
  epoch: number;
  active: Uplink;
  #uplinks: readonly Uplink[];
  readonly #around: UplinkSurroundings;
  readonly #prng: Prng;
  readonly #pace: UplinkPace;
  /** The peers that have replied through a backup. Others may be on this side of a cut, behind the site's router. */
  readonly #proven = new Set<string>();
  /** The active uplink's misses when another one first replied during its silence. */
  #missesAtRival: number | undefined;
  readonly #trials = new LossTrials<Uplink>();
  /** Set while a renewal may be in progress on an uplink that was active. */
  #renewal:
    | { readonly uplink: Uplink; readonly report: UplinkReport; readonly endMs: number }
    | undefined;
  #switches = 0;
  #hasWitness = true;
  #trafficMs = Number.NEGATIVE_INFINITY;
  #busyUntilMs = Number.NEGATIVE_INFINITY;
  #faultSinceMs = Number.POSITIVE_INFINITY;

  /** @param names At least one, in order of preference. */
  constructor(names: readonly string[], around: UplinkSurroundings, prng: Prng, pace = PROBE_PACE) {
    this.#uplinks = names.map((name) => new Uplink(name));
    this.active = this.#uplinks[0] as Uplink;
    this.#around = around;
    this.#prng = prng;
    this.#pace = pace;
    this.epoch = this.#newId();
  }

  /** Whether a standby has neither replied to its last check nor failed yet. */
  get isCheckingStandby(): boolean {
    return this.#uplinks.some(
      (one) => one !== this.active && one.misses > 0 && one.state !== 'failed',
    );
  }

  get others(): readonly Uplink[] {
    return this.#uplinks.filter((one) => one !== this.active);
  }

  /** Returns whether the node would rather use this uplink than the active one. */
  hasLeft(name: string): boolean {
    return this.#uplinks.some((one) => one.name === name && this.#isPreferred(one));
  }

  report(): UplinkReport {
    const uplinks = this.#uplinks.map(({ name, state, obstacle, isLossy }): UplinkStatus => {
      const cause = state === 'failed' ? (obstacle ?? 'no_reply') : isLossy && 'lossy';
      const isActive = name === this.active.name;
      return cause ? { name, isActive, state: 'failed', cause } : { name, isActive, state };
    });
    return this.#renewal?.report ?? { uplinks, switches: this.#switches };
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

  /**
   * Changes the order of preference. The new first uplink is taken at its next reply, without a hold-down.
   *
   * @returns Whether these are the same uplinks. Otherwise nothing changes.
   */
  reorder(names: readonly string[]): boolean {
    const uplinks = names.flatMap((name) => this.#uplinks.find((one) => one.name === name) ?? []);
    if (uplinks.length !== names.length || uplinks.length !== this.#uplinks.length) return false;
    if (uplinks[0] !== this.#uplinks[0] && uplinks[0] !== this.active) uplinks[0]?.waiveHoldDown();
    this.#uplinks = uplinks;
    return true;
  }

  nextDeadlineMs(): number {
    const dueMs = this.#uplinks.map((one) => this.#dueMs(one));
    return Math.max(0, Math.min(...dueMs, this.#renewal?.endMs ?? Infinity));
  }

  /** Call it at the deadline, and when the host's links or routes have changed. */
  tick(nowMs: number): void {
    for (const uplink of this.#uplinks) this.#evaluate(uplink, nowMs);
    this.#choose(nowMs);
    for (const uplink of this.#uplinks)
      if (this.#dueMs(uplink) <= nowMs) this.#check(uplink, nowMs);
  }

  /** @returns Whether it was the reply to a check. */
  onReply(
    peer: string,
    { id, observed }: Pick<PathProbe, 'id' | 'observed'>,
    nowMs: number,
  ): boolean {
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
    if (!this.#around.isMetered(this.active.name) || !this.#hasAlternative()) return;
    const sinceMs = nowMs - this.#trafficMs;
    if (sinceMs < this.#pace.intervalMs.active) return;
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
    const { renewalMs } = this.#pace;
    if (renewalMs && uplink === this.active && uplink.state === 'working' && mayBeRenewal(obstacle))
      this.#renewal ??= { uplink, report: this.report(), endMs: nowMs + renewalMs };
    if (obstacle !== uplink.obstacle) uplink.reset();
    uplink.obstacle = obstacle;
    const { silenceMs, misses } = this.#pace.failure[uplink === this.active ? 'active' : 'standby'];
    if (uplink.misses >= misses && uplink.silenceMs(nowMs) >= silenceMs + uplink.delayMs)
      uplink.failedMs ??= nowMs;
  }

  #choose(nowMs: number): void {
    this.#endRenewal(nowMs);
    const { active } = this;
    const hasTrials = this.#pace.lossTrialMs !== undefined;
    const winner = hasTrials ? this.#trials.step(active, this.others, nowMs) : undefined;
    const next = this.#findBetter(nowMs) ?? winner;
    if (next === undefined || next === active) return;
    active.isLossy = next === winner;
    this.#switchTo(next);
    if (active === this.#renewal?.uplink) return;
    if (active.state === 'failed' || active.isLossy) active.holdDown(nowMs);
    this.#switches += 1;
  }

  #switchTo(uplink: Uplink): void {
    this.active = uplink;
    uplink.isLossy = false;
    this.#missesAtRival = undefined;
    this.epoch = (this.epoch + 1) >>> 0;
  }

  #endRenewal(nowMs: number): void {
    if (this.#renewal === undefined) return;
    const { uplink, endMs } = this.#renewal;
    if (mayBeRenewal(uplink.obstacle) && nowMs < endMs) return;
    this.#renewal = undefined;
    if (uplink === this.active) return;
    if (uplink.obstacle === undefined) this.#switchTo(uplink);
    else {
      uplink.holdDown(nowMs);
      this.#switches += 1;
    }
  }

  #findBetter(nowMs: number): Uplink | undefined {
    const { active } = this;
    const usable = this.#uplinks.filter(({ obstacle }) => obstacle === undefined);
    if (active.obstacle !== undefined || !this.#hasWitness)
      return usable.find(({ state }) => state === 'working') ?? usable[0];
    if (active.state !== 'failed')
      return usable.find((one) => this.#isPreferred(one) && one.isStable);
    const isConfirmed =
      active.misses - (this.#missesAtRival ?? Infinity) >= this.#pace.confirmingMisses;
    return isConfirmed ? this.#findRival(nowMs) : undefined;
  }

  #findRival(nowMs: number): Uplink | undefined {
    return this.#uplinks.find(
      (one) => one !== this.active && nowMs - one.answeredMs < this.#pace.freshMs,
    );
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
    const isRoutine = uplink.misses === 0 && this.active.misses <= this.#pace.doubtfulMisses + 1;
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
    if (obstacle !== undefined || !this.#hasWitness)
      return sentMs + this.#pace.intervalMs.lastResort;
    return sentMs + (uplink === this.active ? this.#activeMs() : this.#standbyMs(uplink));
  }

  #activeMs(): number {
    const { active } = this;
    if (active.state === 'failed' && this.#findRival(active.sentMs) === undefined)
      return this.#backoffMs(active);
    if (active.misses >= this.#pace.doubtfulMisses) return this.#pace.intervalMs.doubtful;
    if (active.misses > 0 || active.sentMs < this.#busyUntilMs) return this.#pace.intervalMs.active;
    if (this.#around.isMetered(this.active.name)) return this.#pace.intervalMs.meteredIdle;
    const isWatched = active === this.#uplinks[0] || this.#hasAlternative();
    return isWatched ? this.#pace.intervalMs.active : this.#pace.intervalMs.lastResort;
  }

  #standbyMs(uplink: Uplink): number {
    const { active } = this;
    const { lossTrialMs } = this.#pace;
    if (lossTrialMs !== undefined && this.#trials.isTesting(uplink)) return lossTrialMs;
    const areBothDown = active.state === 'failed' && uplink.state === 'failed';
    // On a lossy uplink, short runs of misses are common, and each would cost the standby several checks.
    const doubtfulMisses = this.#pace.doubtfulMisses * (active.loss.isHigh ? 3 : 1);
    if (active.misses > doubtfulMisses && !areBothDown) return this.#pace.intervalMs.rival;
    if (uplink.state === 'failed') return this.#backoffMs(uplink);
    return uplink.misses > 0 || this.#isPreferred(uplink)
      ? this.#pace.intervalMs.retry
      : this.#pace.intervalMs.standby;
  }

  #backoffMs(uplink: Uplink): number {
    const { sentMs, failedMs = sentMs } = uplink;
    if (uplink === this.#uplinks[0] && !this.#around.isMetered(uplink.name))
      return this.#pace.intervalMs.retry;
    const isNeeded = this.active.state === 'failed' || this.#isPreferred(uplink);
    const maxMs = isNeeded ? this.#pace.intervalMs.needed : this.#pace.intervalMs.standby;
    return Math.min(
      maxMs,
      Math.max(this.#pace.intervalMs.retry, BACKOFF_SHARE * (sentMs - failedMs)),
    );
  }

  #isPreferred(uplink: Uplink): boolean {
    return this.#uplinks.indexOf(uplink) < this.#uplinks.indexOf(this.active);
  }

  #hasAlternative(): boolean {
    return this.#uplinks.some(
      (one) => one !== this.active && one.state !== 'failed' && !one.isLossy,
    );
  }

  #newId(): number {
    return this.#prng.nextUint32() || 1;
  }
}

const mayBeRenewal = (obstacle: UplinkObstacle | undefined): boolean =>
  obstacle === 'no_route' || obstacle === 'no_address';
