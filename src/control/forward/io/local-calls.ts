import { AgentError } from '../../../base/error.ts';
import type { Logger } from '../../../base/logger.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import { refusalOf } from '../../wire/refusal.ts';
import {
  type CallOutcome,
  type LeaderHint,
  type ProposeOutcome,
  reasonOf,
} from '../wire/messages.ts';

/** Proposes a command to the local raft node. Never rejects. */
export type Propose = (dedupe: string, command: unknown, from: NodeId) => Promise<ProposeOutcome>;

/**
 * A method that other managers may call. A thrown `SwarmError` is returned to the caller, `NotLeader`
 * redirects it to the leader, and any other error makes it retry. `params` are not validated yet.
 */
export type ForwardMethod = (
  params: unknown,
  from: NodeId,
  signal: AbortSignal,
) => Promise<unknown>;

export interface ForwardMethods {
  readonly log: Logger;
  readonly methods: Readonly<Record<string, ForwardMethod>>;
}

/** Thrown by a method that only the leader can execute. */
export class NotLeader extends Error {
  readonly leader: LeaderHint | undefined;

  constructor(leader: LeaderHint | undefined) {
    super('this manager is not the leader');
    this.leader = leader;
  }
}

/** Executes a method for another manager or for this one. Never rejects. */
export async function callMethod(
  { methods, log }: ForwardMethods,
  name: string,
  params: unknown,
  from: NodeId,
  signal: AbortSignal,
): Promise<CallOutcome> {
  const method = Object.hasOwn(methods, name) ? methods[name] : undefined;
  if (method === undefined)
    return {
      kind: 'refused',
      refusal: {
        detail: { code: 'SWARM_UNSUPPORTED' },
        message: `this manager does not support ${name}: upgrade it`,
      },
    };
  try {
    return { kind: 'result', result: (await method(params, from, signal)) ?? null };
  } catch (error) {
    if (error instanceof NotLeader)
      return { kind: 'not_leader', ...(error.leader && { leader: error.leader }) };
    const refusal = refusalOf(error);
    if (refusal !== undefined) return { kind: 'refused', refusal };
    if (!signal.aborted) log.warn({ method: name, from, err: error }, 'forwarded call failed');
    return { kind: 'busy', reason: reasonOf(error) };
  }
}

/**
 * The outcome of a proposal to the local raft node, as sent to other managers.
 *
 * @param leader Called if this manager is not the leader.
 */
export async function proposeOutcome(
  proposed: Promise<{ readonly id: string; readonly index: number }>,
  leader: () => LeaderHint | undefined,
): Promise<ProposeOutcome> {
  try {
    const { id, index } = await proposed;
    return { kind: 'done', id, index };
  } catch (error) {
    const refusal = refusalOf(error);
    if (refusal !== undefined) return { kind: 'refused', refusal };
    switch (error instanceof AgentError ? error.code : '') {
      case 'RAFT_NOT_LEADER': {
        const hint = leader();
        return { kind: 'not_leader', ...(hint && { leader: hint }) };
      }
      case 'RAFT_TOO_LARGE':
        return {
          kind: 'refused',
          refusal: { detail: { code: 'SWARM_INVALID' }, message: reasonOf(error) },
        };
      case 'RAFT_OVERLOADED':
      case 'RAFT_READ_ONLY':
      case 'RAFT_CLOSED':
        return { kind: 'busy', reason: reasonOf(error) };
      default:
        // Safe for unexpected errors too: a retry has the same id, a wrong refusal would lose the command.
        return { kind: 'unknown' };
    }
  }
}
