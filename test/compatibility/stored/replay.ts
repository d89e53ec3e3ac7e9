import { silentLogger } from '../../../src/base/logger.ts';
import { openStorage } from '../../../src/control/manager/manager-disk.ts';
import { type KeyStore, readSnapshot } from '../../../src/control/raft/index.ts';
import {
  inspectSnapshot,
  type ReadonlyState,
  type StoreChange,
} from '../../../src/control/store/index.ts';
import { MIGRATE_ENTRY, MigratingStore } from '../../../src/migrate/store.ts';
import { convertSnapshot } from '../../../src/migrate/store-snapshot.ts';

export const findService = (state: ReadonlyState, name: string) =>
  [...state.rows('service')].find(({ spec }) => spec.name === name);

/** Reads a stopped manager's store. A running leader would overwrite values such as verdicts before a test could see them. */
export async function replayStore(dataDir: string, keys: KeyStore) {
  const storage = await openStorage(dataDir, keys, silentLogger);
  try {
    const { meta, data } = await readSnapshot(storage, storage.restart.snapshot);
    const fail = (error: unknown) => {
      throw error;
    };
    const machine = new MigratingStore({ onFatal: fail });
    machine.restore(data);
    const changes: StoreChange[] = [];
    machine.watch((batch) => changes.push(...batch));
    for (const entry of storage.restart.entries)
      if (entry.kind === 'command' && entry.index > meta.index) machine.apply(entry);
    machine.apply({ index: 0, term: 0, data: MIGRATE_ENTRY });
    machine.applied();
    return {
      snapshot: inspectSnapshot(convertSnapshot(data)).state,
      changes,
      replayed: machine.state,
    };
  } finally {
    await storage.close();
  }
}
