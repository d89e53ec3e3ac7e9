/**
 * A replica has a hostname (`redis1`), a name in the stack (`app_redis.1`) and a name in the scenario (`redis.1`).
 * People are shown only the last. JSON, the table of assertions and the commands that ran keep their own spelling.
 */

import type { FaultNode } from '../faults/core/selectors.ts';
import { withoutStack } from '../faults/core/stack-names.ts';
import { STACK } from './compose-names.ts';
import type { Recording } from './core/recording.ts';
import type { ScenarioOutcome } from './outcome.ts';

/** Rewrites terms such as `task:redis1`, and the names of the lab's stack. */
export function nameReplicas(
  text: string,
  { variables }: Pick<Recording, 'variables'>,
  hasOwnLab: boolean,
  nodes: readonly FaultNode[] = [],
): string {
  return text.replace(/\b(task:|service:)([\w.-]*\w)/g, (_, kind: string, given: string) => {
    // The slot of a global service's replica is its node.
    const node = nodes.find(({ id }) => given.endsWith(`.${id}`));
    const name = node ? given.slice(0, -node.id.length) + node.name : given;
    const owners = new Set(variables.filter(({ value }) => value === name).map(({ task }) => task));
    // An address can pass from one replica to another during a run.
    const [owner] = kind === 'task:' && owners.size === 1 ? owners : [];
    return kind + (owner ?? withoutStack(name, hasOwnLab ? STACK : undefined));
  });
}

export function withReplicaNames(
  outcome: ScenarioOutcome,
  nodes: readonly FaultNode[] = [],
): ScenarioOutcome {
  const { scenario, recording, verdicts, warnings, stoppedBy } = outcome;
  const rename = (text: string) =>
    nameReplicas(text, recording, scenario.compose !== undefined, nodes);
  const withText = <One extends { readonly text: string }>(one: One): One => ({
    ...one,
    text: rename(one.text),
  });
  return {
    ...outcome,
    recording: {
      ...recording,
      steps: recording.steps.map((step) => ({
        ...withText(step),
        waits: step.waits.map(withText),
      })),
      faults: recording.faults.map((record) => ({ ...record, fault: withText(record.fault) })),
      changes: recording.changes.map((change) => {
        const { task, text } = change;
        return task === undefined
          ? change
          : {
              ...change,
              text: text.replace(/^task \w+/, () => withoutStack(task, scenario.compose && STACK)),
            };
      }),
      exits: recording.exits.map((exit) => ({ ...exit, cause: exit.cause && rename(exit.cause) })),
    },
    verdicts: verdicts.map((verdict) => ({
      ...verdict,
      assertion: rename(verdict.assertion),
      ...(verdict.reason !== undefined && { reason: rename(verdict.reason) }),
    })),
    warnings: warnings.map(rename),
    stoppedBy: stoppedBy && rename(stoppedBy),
  };
}
