/** Parses a step with `random`. */
import { specError } from '../cli/error.ts';
import { seedOf } from '../faults/wire/syntax.ts';
import { durationAt } from './commands/spec.ts';
import { SCHEDULE_MS_MIN, selectKinds } from './core/random-schedule.ts';
import { at, type StepKeys } from './schema.ts';
import { splitTarget } from './tasks.ts';

const OWN_KEYS = ['random', 'kinds', 'at-most', 'for', 'seed', 'expect'];

export type RandomSpec = NonNullable<ReturnType<typeof parseRandom>>;

/** Returns nothing for any other step. @throws CliError CLI_SPEC */
export function parseRandom(step: StepKeys, where: string) {
  const { random, kinds, 'at-most': atMost, seed } = step;
  if (random === undefined) {
    const stray = (['kinds', 'at-most'] as const).find((key) => step[key] !== undefined);
    if (stray === undefined) return undefined;
    throw specError(
      `${where}.${stray}`,
      "needs 'random' in the same step: add it, or remove this key",
    );
  }
  const [other] =
    Object.entries(step).find(
      ([key, value]) => !OWN_KEYS.includes(key) && !(Array.isArray(value) && value.length === 0),
    ) ?? [];
  if (other !== undefined)
    throw specError(
      `${where}.${other}`,
      "cannot be combined with 'random', which chooses its own faults and times: move it to another step",
    );
  return {
    services: [...new Set(splitTarget(random))],
    kinds: kinds && at(`${where}.kinds`, () => selectKinds(kinds)),
    atMost,
    forMs: durationAt(where, 'for', step.for ?? '1m', SCHEDULE_MS_MIN),
    seed: seed === undefined ? undefined : at(`${where}.seed`, () => seedOf(seed)),
  };
}
