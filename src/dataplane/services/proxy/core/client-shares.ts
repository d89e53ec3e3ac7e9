import { addCount } from '../../../../base/collections.ts';
import { addressWords, reduceToClient } from '../../ports/client-address.ts';

/** Limits each client (IPv4 address or IPv6 /64) to half of all flows. */
export class ClientShares {
  readonly flowsMax: number;
  readonly flowsPerClient: number;
  readonly #counts = new Map<string, number>();
  #total = 0;

  constructor(flowsMax: number) {
    this.flowsMax = flowsMax;
    this.flowsPerClient = Math.ceil(flowsMax / 2);
  }

  get total(): number {
    return this.#total;
  }

  /** @param client A result of `clientKey`. */
  countOf(client: string): number {
    return this.#counts.get(client) ?? 0;
  }

  /** Counts one more flow. @returns False if the client is at its limit. */
  acquire(address: string): boolean {
    const client = clientKey(address);
    const count = this.countOf(client);
    if (count >= this.flowsPerClient) return false;
    this.#counts.set(client, count + 1);
    this.#total += 1;
    return true;
  }

  release(address: string): void {
    addCount(this.#counts, clientKey(address), -1);
    this.#total -= 1;
  }

  isSameClient(a: string, b: string): boolean {
    return a === b || clientKey(a) === clientKey(b);
  }
}

export function clientKey(address: string): string {
  const words = addressWords(address);
  reduceToClient(words);
  return words.join();
}
