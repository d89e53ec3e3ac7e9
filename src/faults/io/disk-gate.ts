import { setTimeout as sleep } from 'node:timers/promises';
import { affectsAccess, combineEffects, type DiskAccess } from '../core/disk-effects.ts';
import { Schedule } from '../core/schedule.ts';
import type { DiskRequest } from '../wire/disk-messages.ts';

/** Delays and refuses accesses to volumes while their faults are active, and counts them. */
export class DiskGate {
  #schedule = new Schedule();
  #ended = new AbortController();
  /** By fault id. */
  readonly #volumes = new Map<string, readonly string[]>();

  /** @returns For `end`, the count of each fault since the last `end`. */
  control(request: DiskRequest): Record<string, number> {
    const nowMs = performance.now();
    if (request.op === 'start') {
      for (const { fault, volumes } of request.faults) {
        this.#volumes.set(fault.id, volumes);
        this.#schedule.prepare([{ fault, isSubject: true, targets: [] }], nowMs);
        this.#schedule.step({ op: 'start', ids: [fault.id] }, nowMs);
      }
      return {};
    }
    const parts = [...this.#schedule.parts(nowMs), ...this.#schedule.ended];
    this.#ended.abort();
    this.#ended = new AbortController();
    this.#schedule = new Schedule();
    this.#volumes.clear();
    return Object.fromEntries(parts.map(({ fault, count = 0 }) => [fault.id, count]));
  }

  /** Resolves when the access may proceed, or rejects with the `code` that its caller gets. No delay outlasts its fault. */
  async admit(volume: string, access: DiskAccess): Promise<void> {
    const parts = this.#listAffecting(volume, access);
    if (parts.length === 0) return;
    for (const { fault } of parts) this.#schedule.count(fault.id, 1);
    const { delayMs, errorCode } = combineEffects(parts.map(({ fault }) => fault.effect));
    const waitMs = Math.min(delayMs, Math.max(...parts.map(({ leftMs }) => leftMs)));
    // Each wait has a signal of its own, because Node warns of a signal with many listeners.
    const signal = AbortSignal.any([this.#ended.signal]);
    if (waitMs > 0) await sleep(waitMs, undefined, { signal }).catch(() => {});
    if (errorCode) throw Object.assign(new Error(errorCode), { code: errorCode });
  }

  isFull(volume: string): boolean {
    const parts = this.#listAffecting(volume, 'grow');
    return parts.some(({ fault }) => fault.effect.kind === 'disk-full');
  }

  #listAffecting(volume: string, access: DiskAccess) {
    return this.#schedule
      .parts(performance.now())
      .filter(({ state, fault }) => state === 'active' && affectsAccess(fault.effect.kind, access))
      .filter(({ fault }) => this.#volumes.get(fault.id)?.includes(volume));
  }
}
