import type { Core } from '../../../base/core.ts';
import type { Prng } from '../../../base/prng.ts';
import { GsoCheck, type GsoTrial } from './gso-check.ts';

/** The pause between two checks of a path: while it carries batches, and while GSO is off. */
const PAUSES_MS = {
  unmetered: { busy: 2000, off: 10_000 },
  metered: { busy: 60_000, off: 900_000 },
};
/** Routine checks start this far apart, so that their cost does not grow with the swarm. */
const SPACING_MS = 250;
const CHECKS_MAX = 8;
/** The due time of a check that ignores the spacing. */
const URGENT = Number.NEGATIVE_INFINITY;

/** A working, direct path to a live peer. */
interface GsoPath {
  /** The `endpointKey` of its datagrams. */
  readonly endpoint: string;
  readonly timeoutMs: number;
  readonly isMetered: boolean;
}

export type GsoRequest =
  /** The driver has sent GSO batches to these endpoints. */
  | { readonly kind: 'batched'; readonly endpoints: readonly string[] }
  /** Probes these paths with GSO batches now, even if they are idle. */
  | { readonly kind: 'check-gso'; readonly peers: readonly string[] };

type GsoInput =
  | GsoRequest
  | { readonly kind: 'timeout' }
  /** An injected fault has ended. Its loss may have looked like broken segmentation. */
  | { readonly kind: 'roll-back' }
  | { readonly kind: 'path'; readonly peer: string; readonly path: GsoPath | undefined }
  | { readonly kind: 'answer'; readonly peer: string; readonly id: number };

interface GsoReady {
  readonly trials: (GsoTrial & { readonly peer: string })[];
  /** The share of these peers in `offEndpoints` has changed. */
  readonly changed: string[];
}

interface Watched {
  readonly peer: string;
  path: GsoPath;
  checkedMs: number;
}

/**
 * Decides when a path gets a `GsoCheck`, and to which peers the driver sends single datagrams (ADR 78). A path is only
 * checked after it has carried a batch, or while GSO is off, so a healthy idle node has no deadline and sends nothing.
 */
export class GsoWatch implements Core<GsoInput, GsoReady> {
  readonly #prng: Prng;
  readonly #byPeer = new Map<string, Watched>();
  readonly #byEndpoint = new Map<string, Watched>();
  readonly #off = new Set<Watched>();
  readonly #dueMs = new Map<Watched, number>();
  readonly #running = new Map<Watched, { readonly check: GsoCheck; readonly deadlineMs: number }>();
  #routineAtMs = 0;
  #nowMs = 0;
  #ready: GsoReady = { trials: [], changed: [] };

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  isOff(peer: string): boolean {
    const watched = this.#byPeer.get(peer);
    return watched !== undefined && this.#off.has(watched);
  }

  offEndpoints(): ReadonlySet<string> {
    return new Set(Array.from(this.#off, ({ path }) => path.endpoint));
  }

  /** Returns the peers whose check is running, or waits only for another one to end. */
  checking(): string[] {
    const urgent = this.#dueMs
      .entries()
      .filter(([, dueMs]) => dueMs === URGENT)
      .toArray();
    return [...this.#running, ...urgent].map(([{ peer }]) => peer);
  }

  step(input: GsoInput, nowMs: number): void {
    this.#nowMs = nowMs;
    if (input.kind === 'path') this.#setPath(input.peer, input.path);
    else if (input.kind === 'answer') this.#onAnswer(input.peer, input.id);
    else if (input.kind === 'timeout') this.#onTimeout();
    else if (input.kind === 'roll-back') for (const off of this.#off) this.#schedule(off, true);
    else if (input.kind === 'batched')
      for (const endpoint of input.endpoints) this.#schedule(this.#byEndpoint.get(endpoint));
    else for (const peer of input.peers) this.#schedule(this.#byPeer.get(peer), true);
  }

  takeReady(): GsoReady {
    const ready = this.#ready;
    this.#ready = { trials: [], changed: [] };
    return ready;
  }

  nextDeadlineMs(): number | undefined {
    let atMs = this.#nextStart()?.atMs;
    for (const { deadlineMs } of this.#running.values())
      atMs = Math.min(atMs ?? deadlineMs, deadlineMs);
    return atMs;
  }

  #setPath(peer: string, path: GsoPath | undefined): void {
    const known = this.#byPeer.get(peer);
    if (known !== undefined && known.path.endpoint !== path?.endpoint) this.#forget(known);
    if (path === undefined) return;
    // A path's first check is urgent.
    const watched = this.#byPeer.get(peer) ?? { peer, path, checkedMs: URGENT };
    watched.path = path;
    this.#byPeer.set(peer, watched);
    this.#byEndpoint.set(path.endpoint, watched);
  }

  #forget(watched: Watched): void {
    const { peer, path } = watched;
    this.#byPeer.delete(peer);
    // A new node may have taken over the address.
    if (this.#byEndpoint.get(path.endpoint) === watched) this.#byEndpoint.delete(path.endpoint);
    this.#dueMs.delete(watched);
    this.#running.delete(watched);
    if (this.#off.delete(watched)) this.#ready.changed.push(peer);
  }

  #schedule(watched: Watched | undefined, isUrgent = false): void {
    if (watched === undefined || this.#running.has(watched)) return;
    const { busy, off } = PAUSES_MS[watched.path.isMetered ? 'metered' : 'unmetered'];
    const routineMs = watched.checkedMs + (this.#off.has(watched) ? off : busy);
    this.#dueMs.set(watched, isUrgent ? URGENT : (this.#dueMs.get(watched) ?? routineMs));
  }

  #nextStart(): { readonly watched: Watched; readonly atMs: number } | undefined {
    if (this.#running.size >= CHECKS_MAX) return undefined;
    let first: [Watched, number] | undefined;
    for (const entry of this.#dueMs) if (first === undefined || entry[1] < first[1]) first = entry;
    if (first === undefined) return undefined;
    const [watched, dueMs] = first;
    return { watched, atMs: dueMs === URGENT ? this.#nowMs : Math.max(dueMs, this.#routineAtMs) };
  }

  #onTimeout(): void {
    const nowMs = this.#nowMs;
    for (const [watched, { check, deadlineMs }] of this.#running)
      if (deadlineMs <= nowMs) this.#nextTrial(watched, check);
    for (let next = this.#nextStart(); next && next.atMs <= nowMs; next = this.#nextStart()) {
      this.#dueMs.delete(next.watched);
      this.#routineAtMs = nowMs + SPACING_MS;
      this.#nextTrial(next.watched, new GsoCheck(this.#prng, this.#off.has(next.watched)));
    }
  }

  #onAnswer(peer: string, id: number): void {
    const watched = this.#byPeer.get(peer);
    const check = watched && this.#running.get(watched)?.check;
    if (watched !== undefined && check?.onAnswer(id)) this.#nextTrial(watched, check);
  }

  #nextTrial(watched: Watched, check: GsoCheck): void {
    const trial = check.nextTrial();
    if (trial !== undefined) {
      this.#running.set(watched, { check, deadlineMs: this.#nowMs + watched.path.timeoutMs });
      this.#ready.trials.push({ ...trial, peer: watched.peer });
      return;
    }
    this.#running.delete(watched);
    watched.checkedMs = this.#nowMs;
    if (check.result !== undefined) this.#setOff(watched, check.result === 'broken');
    if (this.#off.has(watched)) this.#schedule(watched);
  }

  #setOff(watched: Watched, isOff: boolean): void {
    if (isOff === this.#off.has(watched)) return;
    this.#off[isOff ? 'add' : 'delete'](watched);
    this.#ready.changed.push(watched.peer);
    // The other paths probably use the same NIC.
    for (const other of this.#dueMs.keys())
      if (this.#off.has(other) !== isOff) this.#schedule(other, true);
  }
}
