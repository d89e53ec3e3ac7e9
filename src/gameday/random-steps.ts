/**
 * Replaces each `random` step with ordinary ones, before anything else looks at the scenario. It rewrites the file's
 * keys and parses them again, so the run and the printed scenario cannot differ.
 */
import { randomInt } from 'node:crypto';
import { Document, isMap, isSeq } from 'yaml';
import { usage } from '../cli/error.ts';
import { SEED_MAX } from '../faults/wire/messages.ts';
import { generateSchedule, type ScheduleRequest, selectKinds } from './core/random-schedule.ts';
import type { RandomSpec } from './random-spec.ts';
import { parseScenario, type Scenario } from './scenario.ts';
import { at } from './schema.ts';

/** With `--short`, a schedule has this length before its steps are shortened: enough for a fault of each group. */
const SHORT_SCHEDULE_MS = 63_000;

export interface RandomTarget {
  /** For example `db.1`, or `agent.node2` for a global service. */
  readonly replicas: readonly string[];
  readonly takesDiskFaults: boolean;
}

/** @param find Looks a service up by the name that the scenario uses. @throws CliError */
export function expandRandomSteps(
  scenario: Scenario,
  find: (service: string) => RandomTarget,
): Scenario {
  const { source } = scenario;
  if (source === undefined) return scenario;
  const { tree, fileName, overrides } = source;
  const notes: string[] = [];
  const steps = tree.steps.flatMap((keys, i): readonly object[] => {
    const random = scenario.steps[i]?.random;
    if (random === undefined) return [keys];
    const request = at(`${scenario.name}: step ${i + 1}`, () =>
      planSchedule(random, random.services.map(find), overrides.short),
    );
    notes.push(
      ` The faults of ${random.services.join(', ')} were generated with 'seed: ${request.seed}'.`,
    );
    const { expect } = keys;
    // Nobody chose these faults for the application, which may not feel them all: some never need more disk space.
    return generateSchedule(request).map((step) =>
      'fault' in step ? { ...step, optional: true, ...(expect ? { expect } : {}) } : step,
    );
  });
  const expanded = { ...tree, steps };
  return { ...parseScenario(expanded, fileName, overrides), replay: format(expanded, notes) };
}

function planSchedule(
  spec: RandomSpec,
  targets: readonly RandomTarget[],
  isShort = false,
): ScheduleRequest {
  const empty = spec.services.find((_, i) => targets[i]?.replicas.length === 0);
  if (empty !== undefined)
    throw usage(`'${empty}' has no running replica: check the name, or scale the service up`);
  const replicas = [...new Set(targets.flatMap((target) => target.replicas))];
  const names = spec.services.join(', ');
  const { atMost = Math.floor((replicas.length - 1) / 2) } = spec;
  if (atMost === 0)
    throw usage(
      `a random schedule disrupts only a minority of the replicas, and ${names} has just ${replicas.length}: list all members of the cluster, or add 'at-most: 1'`,
    );
  const hasDisks = targets.every(({ takesDiskFaults }) => takesDiskFaults);
  const { kinds = selectKinds(['network', 'process', ...(hasDisks ? ['disk'] : [])]) } = spec;
  if (!hasDisks && kinds.some(({ group }) => group === 'disk'))
    throw usage(
      `disk faults need 'compose', root, and a named volume in ${names}: remove them from 'kinds'`,
    );
  const forMs = isShort ? Math.min(spec.forMs, SHORT_SCHEDULE_MS) : spec.forMs;
  return { replicas, kinds, atMost, forMs, seed: spec.seed ?? randomInt(SEED_MAX) };
}

/** A step without checks takes one line. */
function format(tree: object, notes: readonly string[]): string {
  const document = new Document(tree, { aliasDuplicateObjects: false });
  document.commentBefore = [
    ' Save this next to the original scenario, and run it with the same flags.',
    ...notes,
  ].join('\n');
  const steps = document.get('steps');
  for (const step of isSeq(steps) ? steps.items : [])
    if (isMap(step) && !step.has('checks') && !step.has('run')) step.flow = true;
  return document.toString({ lineWidth: 0 });
}
