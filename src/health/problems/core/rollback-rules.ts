/** Reports an update that was rolled back automatically, with its cause. */

import { readReason } from '../../../model/task-reasons.ts';
import { hasHostName } from '../../../model/update-config.ts';
import { isRolledBackAlone } from '../../../model/updates/behind.ts';
import type { ServiceFacts } from './facts.ts';
import { exactly, type RuleContext, serviceRule } from './rule.ts';
import { createSwarmProblem } from './rule-texts.ts';
import { endOf, hasEndedBadly } from './task-slots.ts';

const ROLLBACK_SHOWN_MS = 3_600_000;

/** A rollback that a user has asked for keeps the other spec, and an automatic one does not. */
export const isRolledBack = ({ stored }: ServiceFacts) =>
  stored?.updateStatus?.state === 'rollback_completed' && stored.previousSpec === undefined;

function findRollbackCause(context: RuleContext, service: ServiceFacts) {
  const finding = service.stored?.updateStatus?.verdict?.rolledBackFor;
  if (finding === undefined) return inferRollbackCause(context, service);
  const task = service.tasks.find(({ id }) => id === finding.task);
  return task
    ? { task }
    : { error: finding.evidence, isOfResponses: finding.cause === 'server-errors' };
}

/**
 * Without a verdict, a completed rollback no longer has its cause. The failed task has it, unless the task history limit
 * has removed that task or the cause was a rise of 5xx responses. The stack's release and the history are the fallbacks.
 */
function inferRollbackCause({ taskFailures }: RuleContext, service: ServiceFacts) {
  const { startedAtMs = 0, completedAtMs = 0 } = service.stored?.updateStatus ?? {};
  const released = service.rollbackCause;
  const undone = service.tasks.filter(
    (one) => !service.isCurrent(one) && endOf(one) >= startedAtMs,
  );
  const task =
    undone.find(hasEndedBadly) ?? undone.find(({ status }) => status.state === 'complete');
  if (readReason('serverErrors', released)) return { isOfResponses: true, error: released };
  if (task !== undefined) return { task };
  const recorded = taskFailures
    .get(service.name)
    ?.find(({ atMs }) => atMs >= startedAtMs && atMs <= completedAtMs);
  const error = released ?? recorded?.error;
  return { error, isOfResponses: error === undefined && hasHostName(service) };
}

export const rolledBackUpdates = serviceRule((service, context) => {
  const replicas = service.behind?.filter(isRolledBackAlone) ?? [];
  if (replicas.length > 0) {
    const nodes = [
      ...new Set(replicas.flatMap(({ nodeId }) => context.nodeById.get(nodeId) ?? [])),
    ];
    return {
      ...createSwarmProblem('update_rolled_back/replicas', { context, service, replicas }),
      nodes,
    };
  }
  const { completedAtMs = 0 } = service.stored?.updateStatus ?? {};
  if (!isRolledBack(service) || context.atMs - completedAtMs > ROLLBACK_SHOWN_MS) return undefined;
  const cause = findRollbackCause(context, service);
  return {
    ...createSwarmProblem('update_rolled_back', { context, service, ...cause }),
    since: exactly(context, completedAtMs),
  };
});
