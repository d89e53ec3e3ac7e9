import { MAPS } from '../../src/dataplane/kernel/wire/layout.ts';
import type { FlowMaps } from '../../src/dataplane/services/kernel/core/flow-store.ts';

/** Stands in for the BPF maps. */
export function memoryMaps(): FlowMaps {
  const open = (): FlowMaps['services'] => {
    const rows = new Map<string, readonly [Buffer, Buffer]>();
    return {
      entries: () => rows.values(),
      batches: () => [[...rows.values()]],
      get: (key) => rows.get(key.toString('latin1'))?.[1],
      set: (key, value) => void rows.set(key.toString('latin1'), [key, value]),
      delete: (key) => void rows.delete(key.toString('latin1')),
    };
  };
  return Object.fromEntries(Object.keys(MAPS).map((name) => [name, open()])) as FlowMaps;
}
