import { endpointKey, type GsoControl } from '../core/gso-control.ts';

/** A slot for each VTEP and each hop: `Driver::GSO_SLOTS` in native/packets/driver.h. */
const SLOTS = 2 * 65_536;

/**
 * Two flags for each destination of a native driver, in memory that the driver's thread shares. The driver sets one
 * after sending a GSO batch, and reads the other before starting one.
 */
export class GsoFlags implements GsoControl {
  readonly memory = new Uint8Array(new SharedArrayBuffer(2 * SLOTS));
  readonly #isOff = this.memory.subarray(SLOTS);
  /** Covers only the slots that have been assigned. */
  #hasBatched = this.memory.subarray(0, 0);
  readonly #endpoints = new Map<number, string>();
  #off: ReadonlySet<string> = new Set();

  assign(kind: 'vtep' | 'hop', index: number, address: string, port: number): void {
    const slot = 2 * index + Number(kind === 'hop');
    if (slot < 0 || slot >= SLOTS) return;
    if (slot >= this.#hasBatched.length) this.#hasBatched = this.memory.subarray(0, slot + 1);
    const endpoint = endpointKey({ address, port });
    this.#endpoints.set(slot, endpoint);
    Atomics.store(this.#isOff, slot, Number(this.#off.has(endpoint)));
  }

  takeBatched(): string[] {
    const flags = this.#hasBatched;
    const endpoints: string[] = [];
    for (let slot = flags.indexOf(1); slot !== -1; slot = flags.indexOf(1, slot + 1)) {
      Atomics.store(flags, slot, 0);
      endpoints.push(this.#endpoints.get(slot) as string);
    }
    return endpoints;
  }

  setGsoOff(endpoints: ReadonlySet<string>): void {
    this.#off = endpoints;
    for (const [slot, endpoint] of this.#endpoints)
      Atomics.store(this.#isOff, slot, Number(endpoints.has(endpoint)));
  }
}
