import { readLabel } from '../../model/labels.ts';
import {
  describeWeakening,
  listPolicyModes,
  type PolicyDefaults,
} from '../../model/policy-modes.ts';
import type { Labels } from '../../model/swarm-model.ts';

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
