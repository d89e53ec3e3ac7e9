import { groupBy } from '../../base/collections.ts';
import type { GenericResource } from '../../model/swarm-model.ts';

/**
 * Parses generic resources as dockerd does: `gpu=UUID1` for each named unit, or `ssd=3` for a count.
 *
 * @returns An error message if the input is invalid.
 */
export function parseGenericResources(
  texts: readonly string[],
): readonly GenericResource[] | string {
  const byName = new Map<string, string[]>();
  for (const text of texts) {
    const [, name, value] = /^([^=\s,]+)=([^=\s,]+)$/.exec(text) ?? [];
    if (name === undefined || value === undefined)
      return `'${text}' must be KIND=VALUE: gpu=UUID1 for a named unit, or ssd=3 for a count`;
    byName.set(name, [...(byName.get(name) ?? []), value]);
  }
  const resources: GenericResource[] = [];
  for (const [name, values] of byName) {
    const [first = ''] = values;
    const count = Number(first);
    if (values.length === 1 && isNumber(first)) {
      if (!Number.isSafeInteger(count) || count < 0)
        return `'${name}=${first}' must be a non-negative integer`;
      resources.push({ kind: 'discrete', name, value: count });
    } else if (values.some(isNumber))
      return `${name} has several values, of which one is a number: give one count, or only names`;
    else if (new Set(values).size < values.length) return `duplicate name for ${name}`;
    else resources.push(...values.map((value) => ({ kind: 'named', name, value }) as const));
  }
  return resources;
}

/** Environment variables of a task for its assigned resources: `DOCKER_RESOURCE_GPU=UUID1,UUID2`. */
export function resourceVariables(resources: readonly GenericResource[]): readonly string[] {
  return Array.from(
    groupBy(resources, ({ name }) => name),
    ([name, all]) => `DOCKER_RESOURCE_${name.toUpperCase()}=${all.map(({ value }) => value)}`,
  );
}

const isNumber = (text: string) => /^[-+]?\d+$/.test(text);
