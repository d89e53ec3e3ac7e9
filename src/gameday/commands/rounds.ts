/**
 * Keeps a fault with `until: checked` in force until the application's data has been exposed to it.
 *
 * A check may pass immediately, for example if no failover is needed. Even after a slow failover, an isolated replica
 * can be stale only once the others have accepted a write. So every replica gets one more write, and then one more read.
 */
import type { WriteLedger } from '../core/write-ledger.ts';
import type { RunState } from '../run-state.ts';
import type { Scenario } from '../scenario.ts';

/** An operation that is overdue by this much is taken to be blocked by the fault. */
const BLOCKED_MS = 3_000;
const POLL_MS = 200;

/** @param replicas The number of places in which each kind of operation runs. */
export async function awaitRounds(
  state: RunState,
  scenario: Scenario,
  ledger: Pick<WriteLedger, 'history'>,
  replicas: Readonly<Record<'write' | 'read', number>>,
  faultEndMs: number,
): Promise<void> {
  const { writes } = scenario;
  if (writes === undefined) return;
  const roundMs = { write: (1000 * replicas.write) / writes.rate, read: 1000 / writes.readRate };
  for (const kind of ['write', 'read'] as const) {
    const fromMs = state.now();
    const deadlineMs = Math.min(faultEndMs, fromMs + roundMs[kind] + BLOCKED_MS);
    const countPlaces = () => {
      const done = ledger.history.filter((one) => one.kind === kind && one.startMs >= fromMs);
      return new Set(done.map(({ place }) => place)).size;
    };
    while (state.now() < deadlineMs && countPlaces() < replicas[kind])
      await state.sleep(Math.min(POLL_MS, deadlineMs - state.now()));
  }
}
