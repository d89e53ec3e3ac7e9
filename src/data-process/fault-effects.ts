import type { Core } from '../base/core.ts';
import type { AllowedRoutes, PathCommand } from '../dataplane/paths/index.ts';
import type { SubscribedFault } from '../model/fault-subscription.ts';

/**
 * Recovery runs at these times after a fault's end. The repeats cover its late effects: other nodes end their parts a
 * little later, and connections that began during the fault time out afterwards.
 */
const RECOVERY_DELAYS_MS = [0, 1500, 4000];

type Input =
  | { readonly kind: 'faults'; readonly faults: readonly SubscribedFault[] }
  | { readonly kind: 'timeout' };

type FaultEffect =
  | Extract<PathCommand, { kind: 'restrict' | 'checkpoint' | 'roll-back' }>
  /** See `Balancer.forgetFault`. */
  | { readonly kind: 'forget-fault'; readonly sinceMs: number };

/**
 * Decides what paths and balancers do as injected faults start and end (ADR 79).
 *
 * An *episode* lasts from the start of a fault until no fault is left and recovery is complete. Each recovery returns
 * to the state at the start of the episode, so one fault's damage never becomes the baseline of the next.
 */
export class FaultEffects implements Core<Input, FaultEffect[]> {
  /** The faults that have started, by id. */
  #started = new Map<string, SubscribedFault>();
  #episode: { readonly sinceMs: number; affectsPaths: boolean } | undefined;
  #recoveriesMs: number[] = [];
  readonly #ready: FaultEffect[] = [];
  /** The id of the fault that counts the dropped frames to each restricted peer. A change replaces the map. */
  faultByPeer: ReadonlyMap<string, string> = new Map();

  step(input: Input, nowMs: number): void {
    if (input.kind === 'faults') this.#setFaults(input.faults, nowMs);
    if (this.#episode === undefined || nowMs < (this.nextDeadlineMs() ?? Infinity)) return;
    const { sinceMs, affectsPaths } = this.#episode;
    const isRepeat = this.#recoveriesMs.length < RECOVERY_DELAYS_MS.length;
    if (affectsPaths) this.#ready.push({ kind: 'roll-back', isRepeat });
    this.#ready.push({ kind: 'forget-fault', sinceMs });
    this.#recoveriesMs.shift();
    if (this.#recoveriesMs.length + this.#started.size === 0) this.#episode = undefined;
  }

  takeReady(): FaultEffect[] {
    return this.#ready.splice(0);
  }

  nextDeadlineMs(): number | undefined {
    return this.#recoveriesMs[0];
  }

  #setFaults(faults: readonly SubscribedFault[], nowMs: number): void {
    const before = this.#started;
    // A flapping link stays started between its flaps, so that it is damped like a real one.
    const started = faults.filter(
      ({ id, isActive, restriction }) => isActive || (before.has(id) && restriction === undefined),
    );
    this.#started = new Map(started.map((fault) => [fault.id, fault]));
    const added = started.filter(({ id }) => !before.has(id));
    const ended = before
      .values()
      .filter(({ id }) => !this.#started.has(id))
      .toArray();
    for (const { affectsPaths } of added) {
      this.#episode ??= { sinceMs: nowMs, affectsPaths: false };
      if (affectsPaths && !this.#episode.affectsPaths) this.#ready.push({ kind: 'checkpoint' });
      this.#episode.affectsPaths ||= affectsPaths;
      // Pending repeats would undo the reactions to this fault.
      this.#recoveriesMs = [];
    }
    if ([...added, ...ended].some(({ restriction }) => restriction)) this.#restrict(started);
    if (ended.length > 0) this.#recoveriesMs = RECOVERY_DELAYS_MS.map((ms) => nowMs + ms);
  }

  #restrict(faults: readonly SubscribedFault[]): void {
    const allowed = new Map<string, AllowedRoutes>();
    const faultByPeer = new Map<string, string>();
    for (const { id, restriction } of faults) {
      if (restriction === undefined) continue;
      for (const peer of restriction.peers.filter((one) => allowed.get(one) !== 'none')) {
        allowed.set(peer, restriction.allowed);
        faultByPeer.set(peer, id);
      }
    }
    this.faultByPeer = faultByPeer;
    this.#ready.push({ kind: 'restrict', allowed });
  }
}
