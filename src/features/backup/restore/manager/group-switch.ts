/**
 * Switches the data of several replicas as one, with a two-phase commit whose decision is in the store.
 *
 * A member is prepared once its tasks have stopped, and a fence that outlasts its agent keeps new ones from starting. Only
 * the decision lifts that fence, and it is `commit` only if all members are prepared. So no member starts on one version
 * of the data while another runs on the other. A revert is the same protocol, in the opposite direction.
 */
import { errorMessage } from '../../../../base/error.ts';
import type {
  GroupSwitch,
  SwitchDecision,
  SwitchEvent,
  SwitchMember,
} from '../../../../model/backup/group-switches.ts';

const RENEW_MS = 10_000;

/** What any manager needs to finish a switch. */
export interface ResolverParts {
  /** Returns the switch as it is after the event. */
  propose(event: SwitchEvent): Promise<GroupSwitch | undefined>;
  changePins(member: SwitchMember): Promise<void>;
  resolve(member: SwitchMember, attempt: string, decision: SwitchDecision): Promise<void>;
}

export interface GroupParts extends ResolverParts {
  fence(member: SwitchMember, signal: AbortSignal): Promise<void>;
  stopUsers(member: SwitchMember): Promise<void>;
  prepare(member: SwitchMember, signal: AbortSignal): Promise<void>;
}

export interface SwitchOutcome {
  /** Absent if the commit may or may not be in the store. */
  readonly decision: SwitchDecision | undefined;
  /** Why it is not known to have committed. */
  readonly cause?: string;
  /** The members that have yet to apply the decision, with the reasons. */
  readonly unresolved: readonly string[];
}

/** Runs a step for all members concurrently. The first failure cancels the others, and is thrown when all have ended. */
async function runForAll(
  members: readonly SwitchMember[],
  step: (member: SwitchMember, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const failed = new AbortController();
  await Promise.all(
    members.map((member) =>
      step(member, failed.signal).catch((error) =>
        failed.abort(new Error(`${member.item}: ${errorMessage(error)}`)),
      ),
    ),
  );
  failed.signal.throwIfAborted();
}

export async function switchGroup(
  parts: GroupParts,
  attempt: string,
  members: readonly SwitchMember[],
  signal: AbortSignal,
): Promise<SwitchOutcome> {
  const propose = (change: 'renew' | SwitchDecision) =>
    parts.propose({ type: 'switch', attempt, change });
  const renewal = setInterval(() => propose('renew').catch(() => {}), RENEW_MS);
  let decision: SwitchDecision | undefined = 'abort';
  let cause: string | undefined;
  try {
    if (!(await parts.propose({ type: 'switch', attempt, change: 'begin', members })))
      throw new Error('another restore of these replicas is in progress: wait for it');
    await runForAll(members, parts.fence);
    // After this check, a leader's abort reaches each node later than its fence did, and so lifts it.
    const current = await propose('renew');
    if (current === undefined || current.decision) throw new Error('the switch has timed out');
    signal.throwIfAborted();
    await runForAll(members, parts.stopUsers);
    await runForAll(members, parts.prepare);
    signal.throwIfAborted();
    decision = undefined;
    decision = (await propose('commit'))?.decision;
    if (decision !== 'commit') throw new Error('the switch has timed out');
  } catch (error) {
    cause = errorMessage(error);
    // If no commit was proposed, the abort is certain even without the store.
    const stored = await propose('abort').catch(() => undefined);
    decision ??= stored?.decision;
  } finally {
    clearInterval(renewal);
  }
  const unresolved = decision ? await applyDecision(parts, attempt, members, decision) : [];
  return { decision, unresolved, ...(cause !== undefined && { cause }) };
}

/** Returns the members that could not apply it, with the reasons. It can be repeated. */
export async function applyDecision(
  parts: ResolverParts,
  attempt: string,
  members: readonly SwitchMember[],
  decision: SwitchDecision,
): Promise<string[]> {
  const isMoved = ({ nodeId, formerNodeId }: SwitchMember) => nodeId !== formerNodeId;
  // Until its pin has moved, a member could start on the previous data if its former node returned.
  if (decision === 'commit')
    try {
      await runForAll(members.filter(isMoved), parts.changePins);
    } catch (error) {
      return members.map(({ item }) => `${item} (waits for ${errorMessage(error)})`);
    }
  const failures = await Promise.all(
    members.map(async (member) => {
      const { item } = member;
      try {
        if (decision === 'commit' && !isMoved(member)) await parts.changePins(member);
        await parts.resolve(member, attempt, decision);
      } catch (error) {
        return [`${item} (${errorMessage(error)})`];
      }
      // Best effort: the leader repeats the decision for a member that is still recorded.
      await parts.propose({ type: 'switch', attempt, change: 'resolved', item }).catch(() => {});
      return [];
    }),
  );
  return failures.flat();
}

/** Finishes a switch that its manager has left. An undecided one is aborted. */
export async function finishSwitch(parts: ResolverParts, { attempt, ...known }: GroupSwitch) {
  const stored = known.decision
    ? known
    : await parts.propose({ type: 'switch', attempt, change: 'abort' });
  return stored?.decision ? applyDecision(parts, attempt, stored.members, stored.decision) : [];
}
