/** The leader decides what to record and what to drop (`features/exposure`). The store merges the lists of nodes. */

import { groupBy } from '../../../base/collections.ts';
import { toDroppedKey } from '../../../model/exposure.ts';
import { type CommandOf, change, type Decision, secretsOf } from './decision.ts';

import { ONLY_ROW, type ReadonlyState } from './state.ts';

export function recordExposure(
  state: ReadonlyState,
  { add, drop, fingerprintKey, atMs }: CommandOf<'exposure_record'>,
): Decision {
  const added = groupBy(add, ({ key }) => key);
  const isKnown = (id: string) =>
    state.row('node', id) ?? state.row('removed', id) ?? state.row('exposure', toDroppedKey(id));
  const puts = Array.from(added, ([key, group]) => {
    const all = [state.row('exposure', key), ...group].flatMap((one) => one?.nodes ?? []);
    const nodes = new Set(all).values().filter(isKnown).toArray();
    return change(state, 'exposure', key, { ...group[0], nodes, atMs });
  });
  const drops = new Set(drop)
    .values()
    .filter((key) => !added.has(key) && state.row('exposure', key))
    .map((key) => change(state, 'exposure', key, undefined))
    .toArray();
  return { id: '', changes: [...addKey(state, fingerprintKey), ...puts, ...drops] };
}

/** Two proposals can each bring a first key. Both are kept, because each has rows. */
function addKey(state: ReadonlyState, key: string | undefined): Decision['changes'] {
  if (!key) return [];
  const secrets = secretsOf(state);
  const fingerprintKeys = [...new Set([...(secrets.fingerprintKeys ?? []), key])];
  return [change(state, 'secrets', ONLY_ROW, { ...secrets, fingerprintKeys })];
}
