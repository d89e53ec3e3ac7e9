import { listSome } from '../../base/list-some.ts';
import { levelOf } from '../../model/feature-level.ts';
import { LABELS, readLabel } from '../../model/labels.ts';
import {
  describeWeakening,
  listPolicyModes,
  type PolicyDefaults,
} from '../../model/policy-modes.ts';
import { isPolicyLabel } from '../../model/policy-rules.ts';
import { compareTaskStates, type TaskObject } from '../../model/service-model.ts';
import type { Labels, NodeObject } from '../../model/swarm-model.ts';
import { controlRefusal } from '../wire/errors.ts';

const NAMED_MAX = 5;

const enforces = (labels: Labels) =>
  Object.keys(labels).some(isPolicyLabel) &&
  (readLabel('shoal.policy', labels) ?? 'enforce') === 'enforce';

/**
 * Refuses to begin enforcing while one of the tasks runs on a node that would ignore the labels. A change of labels
 * replaces no task, and moving one unasked could part it from its volume.
 */
export function refuseUnenforceable(
  labels: { readonly before: Labels; readonly after: Labels },
  nodes: () => Iterable<Pick<NodeObject, 'id' | 'description'>>,
  tasks: () => Iterable<TaskObject>,
): void {
  if (enforces(labels.before) || !enforces(labels.after)) return;
  const running = [...tasks()].filter(
    ({ desiredState, status }) =>
      compareTaskStates(desiredState, 'running') <= 0 &&
      compareTaskStates(status.state, 'running') <= 0,
  );
  const used = new Set(running.map(({ nodeId }) => nodeId));
  const old = [...nodes()]
    .filter(
      ({ id, description }) => used.has(id) && levelOf(description) < LABELS['shoal.policy'].level,
    )
    .map(({ description }) => description.hostname);
  if (old.length === 0) return;
  throw controlRefusal(
    'FailedPrecondition',
    `the policy cannot be enforced, because tasks run on nodes with an older Shoal (${listSome(old, NAMED_MAX)}): upgrade or drain these nodes first`,
  );
}

/** A stack that is deployed without the file of its policy loses the labels, and nothing else would show that. */
export function lostPolicyWarnings(
  name: string,
  before: Labels,
  after: Labels,
  defaults: PolicyDefaults,
): string[] {
  const isOff = [before, after].some((labels) => readLabel('shoal.policy', labels) === 'off');
  const groups = isOff ? [] : [['shoal.accept', 'shoal.policy'], ['shoal.reach']];
  const lost = groups.flatMap((group) =>
    group.some((label) => label in after) ? [] : (group.find((label) => label in before) ?? []),
  );
  const ofLoss = `service ${name} has lost ${lost.join(' and ')}, so its traffic is unrestricted unless a default policy applies: if you did not intend that, deploy it again with the file that has its policy`;
  // The loss has its own warning, so only the labels that remain are compared.
  const compared = lost.length > 0 ? { ...before, ...after } : after;
  return [
    ...(lost.length > 0 ? [ofLoss] : []),
    ...weakerModeWarnings(
      `service ${name}`,
      listPolicyModes(before, defaults),
      listPolicyModes(compared, defaults),
    ),
  ];
}

export function weakerDefaultWarnings(before: Labels, after: Labels): string[] {
  const modesOf = (swarm: Labels) => listPolicyModes({}, { networks: [], swarm });
  return weakerModeWarnings("the swarm's default", modesOf(before), modesOf(after));
}

function weakerModeWarnings(
  subject: string,
  ...modes: Parameters<typeof describeWeakening>
): string[] {
  return describeWeakening(...modes).map(
    (change) =>
      `${subject} changes the mode of ${change}, which allows flows that match no rule: if you did not intend that, restore its policy labels`,
  );
}
