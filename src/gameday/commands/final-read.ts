import { formatMs } from '../core/assertions.ts';
import { describeOutcome, recordedOutput, withoutResult } from '../core/command-outcome.ts';
import { listDisturbances } from '../core/read-limits.ts';
import type { WriteAudit } from '../core/recording.ts';
import type { WriteLedger } from '../core/write-ledger.ts';
import type { WritesSpec } from '../load-spec.ts';
import type { MemberWatch } from '../member-watch.ts';
import { messageOf, type RunState } from '../run-state.ts';
import type { Reader } from './reader.ts';
import { describePlace, type PlacedOutcome } from './runner.ts';

const ROUND_INTERVAL_MS = 1_000;
/** A replica that fails this many rounds in a row is unreadable, even if it answered an earlier one. */
const FAILED_ROUNDS = 3;

type Members = Pick<MemberWatch, 'absent' | 'isExcused'>;

const hasSucceeded = ({ status }: PlacedOutcome) => status === 'succeeded';

/** Reads what the application has stored, records that command, and checks the history. */
export async function auditWrites(
  state: RunState,
  spec: WritesSpec,
  reader: Reader,
  ledger: WriteLedger,
  members: Members = { absent: [], isExcused: () => false },
): Promise<WriteAudit> {
  try {
    await reader.refreshVariables();
    const fromMs = state.now();
    const { outcome, attempts, unreadable, excused } = await readUntilSettled(
      state,
      spec,
      reader,
      ledger,
      members,
    );
    const audit = hasSucceeded(outcome)
      ? {
          ...withoutFinalReads(
            ledger.audit(outcome.place, listDisturbances(state.recording)),
            excused ?? [],
          ),
          ...(unreadable?.length && { unreadable }),
        }
      : ledger.inconclusive(`the final read failed (${describeOutcome(outcome)})`);
    state.recording.checks.push({
      kind: 'read',
      name: 'final read',
      command: reader.command.text,
      place: outcome.place,
      requirement: `must succeed within ${formatMs(spec.readWithinMs)}`,
      verdict: hasSucceeded(outcome) ? 'passed' : 'failed',
      detail: outcome.detail,
      attempts,
      exitCode: outcome.exitCode,
      output: recordedOutput(outcome),
      fromMs,
      toMs: state.now(),
    });
    return audit;
  } catch (error) {
    return ledger.inconclusive(`there was no final read (${messageOf(error)})`);
  }
}

/** A leader that stepped down during the final reads has not diverged: its last read is only out of date. */
function withoutFinalReads(audit: WriteAudit, places: readonly string[]): WriteAudit {
  const { anomalies, finalPlaces } = audit;
  if (anomalies === undefined || finalPlaces === undefined) return audit;
  return {
    ...audit,
    finalPlaces: finalPlaces.filter((place) => !places.includes(place)),
    anomalies: anomalies.filter(
      ({ kind, evidence }) =>
        kind !== 'diverged' ||
        !evidence.some((one) => one.kind === 'read' && places.includes(one.place)),
    ),
  };
}

/** Reads all replicas. A member without a task gets a failed read, so that it cannot drop out unnoticed. */
async function readMembers(reader: Reader, members: Members, turn: number) {
  const round = await reader.readRound(turn);
  const absent = members.absent.map((one) => ({
    ...one,
    place: describePlace(reader.command, one.name),
  }));
  const skipped = absent
    .filter(({ place, isRunning }) => !isRunning && !round.some((one) => one.place === place))
    .map(({ name, reason, place }) => ({
      ...withoutResult('not-started', `${name} ${reason}`),
      place,
      isNamed: false,
    }));
  // A replica that was never readable, such as an arbiter, is not worth waiting for.
  const failed = [...round, ...skipped].filter(
    (one) => !hasSucceeded(one) && reader.wasReadable(one.place),
  );
  // If only the leader can be read, a failover moves that role, and leaves no replica broken.
  const isLeaderOnly = reader.readableAtStart === 1 && round.filter(hasSucceeded).length === 1;
  const isExcused = ({ place }: PlacedOutcome) => {
    const member = absent.find((one) => one.place === place);
    return member ? members.isExcused(member) : isLeaderOnly;
  };
  const silent = failed.filter((one) => !isExcused(one));
  const isGone = ({ place }: PlacedOutcome) =>
    absent.some((one) => one.place === place && one.isFinal);
  return {
    round,
    silent,
    excused: failed.filter(isExcused).map(({ place }) => place),
    isAwaiting: !silent.every(isGone),
  };
}

/**
 * One complete read proves little: a deposed primary has all of its writes until it learns of its successor. One
 * incomplete read proves as little, because a replica may lag. So reading ends early only after all replicas have had
 * every acknowledged value for `settleMs`. Each round asks again who the primary is.
 *
 * @returns The read that decides what is lost.
 */
async function readUntilSettled(
  state: RunState,
  { readWithinMs, settleMs }: WritesSpec,
  reader: Reader,
  ledger: WriteLedger,
  members: Members,
) {
  const deadlineMs = state.now() + readWithinMs;
  const successes = new Map<string, { outcome: PlacedOutcome; attempt: number }>();
  let completeSinceMs = Infinity;
  let extraRounds = 0;
  if (reader.isRepeatable)
    state.progress(`reading until the results settle, for up to ${formatMs(readWithinMs)}`);
  for (let attempts = 1; ; attempts++) {
    const { changeCount } = ledger;
    const { round, silent, excused, isAwaiting } = await readMembers(reader, members, attempts - 1);
    state.signal.throwIfAborted();
    const succeeded = round.filter(hasSucceeded);
    for (const outcome of succeeded) successes.set(outcome.place, { outcome, attempt: attempts });
    const named = round.filter(({ isNamed }) => isNamed);
    const current = named.find(hasSucceeded);
    if (current && !reader.isRepeatable) return { outcome: current, attempts };

    const isComplete =
      current && !isAwaiting && ledger.isComplete(succeeded.map(({ place }) => place));
    if (!isComplete || ledger.changeCount !== changeCount) completeSinceMs = Infinity;
    if (isComplete) completeSinceMs = Math.min(completeSinceMs, state.now());
    const findRecent = ({ place }: PlacedOutcome) => {
      const { outcome, attempt = -Infinity } = successes.get(place) ?? {};
      return attempts - attempt < FAILED_ROUNDS ? outcome : undefined;
    };
    const isDue = state.now() >= Math.min(deadlineMs, completeSinceMs + settleMs);
    // Only further rounds tell a replica that has just died from one failed read.
    if (isDue && (!silent.some(findRecent) || ++extraRounds >= FAILED_ROUNDS)) {
      for (const one of silent)
        state.warnings.add(`the last read ${one.place} failed (${describeOutcome(one)})`);
      const outcome = current ?? named.map(findRecent).find(Boolean) ?? (named[0] as PlacedOutcome);
      const unreadable = silent.filter((one) => !findRecent(one)).map(({ place }) => place);
      return { outcome, attempts, unreadable, excused };
    }
    await state.sleep(Math.min(ROUND_INTERVAL_MS, isDue ? Infinity : deadlineMs - state.now()));
    await reader.refreshVariables();
  }
}
