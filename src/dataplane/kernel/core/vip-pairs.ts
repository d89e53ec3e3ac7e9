import type { VipFlowObserver } from '../../overlay/index.js';
import { encode, PRESENT } from '../wire/layout.js';
import type { ByteMap } from './mirror.js';

interface Pair {
  readonly id: string;
  readonly key: Buffer;
  flows: number;
}

/**
 * Keeps the map of backends and clients that have flows through VIPs, whose replies the programs punt.
 * It runs in the packet thread, so that an entry exists before the first packet leaves.
 */
export class VipPairs implements VipFlowObserver {
  readonly #map: Pick<ByteMap, 'set' | 'delete'>;
  readonly #pairs = new Map<string, Pair>();
  readonly #ofFlow = new Map<number, Pair>();

  constructor(map: Pick<ByteMap, 'set' | 'delete'>) {
    this.#map = map;
  }

  opened(flow: number, vni: number, backend: number, client: number): void {
    const id = `${vni} ${backend} ${client}`;
    let pair = this.#pairs.get(id);
    if (pair === undefined) {
      pair = { id, key: encode('vip_pair', { vni, backend, client }), flows: 0 };
      this.#pairs.set(id, pair);
      this.#map.set(pair.key, PRESENT);
    }
    pair.flows += 1;
    this.#ofFlow.set(flow, pair);
  }

  closed(flow: number): void {
    const pair = this.#ofFlow.get(flow);
    if (pair === undefined) return;
    this.#ofFlow.delete(flow);
    pair.flows -= 1;
    if (pair.flows > 0) return;
    this.#pairs.delete(pair.id);
    this.#map.delete(pair.key);
  }
}
