/** A set with one primary and asynchronous replicas, whose settings cause the anomalies of real databases. */
import type { Prng } from '../../src/base/prng.ts';
import type { Operation } from '../../src/lab/api/index.ts';

export interface StoreSettings {
  /** A write is acknowledged only once a majority has it. */
  readonly waitsForMajority: boolean;
  /** A read is served from the local copy, without asking a majority. */
  readonly readsLocally: boolean;
  /** A client repeats a write whose reply it has missed. */
  readonly retries: boolean;
}

export const REPLICAS = ['a', 'b', 'c'];
const TICKS = 60;
const TICK_MS = 100;

/**
 * Runs clients through partitions. An isolated primary keeps serving while a successor is elected, and discards its own
 * log when it rejoins. Each operation takes effect at its tick, and overlaps those of other replicas. No two times are equal.
 */
export function simulateStore(prng: Prng, settings: StoreSettings): Operation[] {
  const logs: number[][] = REPLICAS.map(() => []);
  const operations: Operation[] = [];
  let primary = 0;
  let isolated: number | undefined;
  const around = (tick: number) => ({
    startMs: (tick - 1.4 * prng.nextFloat()) * TICK_MS,
    endMs: (tick + 1.4 * prng.nextFloat()) * TICK_MS,
  });
  const replicate = (to: number) => {
    if (to !== isolated) logs[to] = [...logs[primary]!];
  };
  const write = (replica: number, value: number) => {
    const isCutOff = replica === isolated;
    const log = logs[isCutOff ? replica : primary]!;
    const isReplyLost = value > 0 && prng.chance(0.1);
    log.push(...(isReplyLost && settings.retries ? [value, value] : [value]));
    if (settings.waitsForMajority && !isCutOff) for (const to of logs.keys()) replicate(to);
    if ((isCutOff && settings.waitsForMajority) || (isReplyLost && !settings.retries))
      return prng.chance(0.5) ? 'failed' : 'unknown';
    return 'ok';
  };
  const read = (replica: number, tick: number): Operation => ({
    kind: 'read',
    place: REPLICAS[replica]!,
    ...around(tick),
    ...(settings.readsLocally || replica !== isolated
      ? { outcome: 'ok', values: [...logs[settings.readsLocally ? replica : primary]!] }
      : { outcome: 'failed' }),
  });

  for (let tick = 0; tick < TICKS; tick++) {
    const replica = tick % REPLICAS.length;
    if (tick > 0 && prng.chance(0.08)) {
      isolated = isolated === undefined ? primary : undefined;
      if (isolated === undefined) for (const to of logs.keys()) replicate(to);
      else primary = (primary + 1) % REPLICAS.length;
    }
    if (prng.chance(0.3)) replicate(prng.nextBelow(REPLICAS.length));
    if (tick > 0 && prng.chance(0.5)) operations.push(read(replica, tick));
    else {
      const fields = { place: REPLICAS[replica]!, value: tick, ...around(tick) };
      operations.push({ kind: 'write', outcome: write(replica, tick), ...fields });
    }
  }
  isolated = undefined;
  for (const to of logs.keys()) replicate(to);
  return [...operations, ...REPLICAS.map((_, replica) => read(replica, TICKS + 3 + replica))];
}
