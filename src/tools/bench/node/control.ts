import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import type { z } from 'zod';
import type { Manager } from '../../../control/index.js';
import { type controlRequest, distributionOf, type TrialResult } from '../wire/protocol.js';

/** Ends a trial early; bounds the memory for latencies. */
const OPERATIONS_MAX = 1_000_000;
const RETRY_MS = 10;

/**
 * Writes or reads in closed loops. A latency includes failed attempts, so the largest is the longest outage.
 *
 * A write is an empty transaction: forwarded, replicated, synced and applied like any command, but it changes no
 * object and displaces nothing from the history.
 */
export async function controlTrial(
  { group }: Manager,
  { kind, clients, durationMs }: z.infer<typeof controlRequest>,
  ended: AbortSignal,
): Promise<TrialResult> {
  const operation = () =>
    kind === 'write'
      ? group.leader.propose({ kind: 'transaction', commands: [], atMs: group.nowMs() })
      : group.replica.raft.read();
  const startedMs = performance.now();
  const latenciesMs: number[] = [];
  let failed = 0;
  const client = async () => {
    let sinceMs = startedMs;
    while (
      !ended.aborted &&
      sinceMs < startedMs + durationMs &&
      latenciesMs.length < OPERATIONS_MAX
    ) {
      try {
        await operation();
        latenciesMs.push(performance.now() - sinceMs);
        // A single manager reads without I/O, which would starve the event loop.
        if (kind === 'read') await nextTurn();
        sinceMs = performance.now();
      } catch {
        failed += 1;
        await delay(RETRY_MS);
      }
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  const done = latenciesMs.length;
  const value = (1000 * done) / (performance.now() - startedMs);
  return { value, done, failed, latency: distributionOf(latenciesMs) };
}
