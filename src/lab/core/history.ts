/** The writes and reads of a run, in a form whose size does not grow with the square of its length. */
import type { Operation, ReadOperation, WriteOperation } from '../api/types.ts';

/** A read returns every value so far, so only its difference from the previous successful read of its place is kept. */
export interface CompactRead extends Omit<ReadOperation, 'values'> {
  /** The values whose number of copies has changed, with the new number. */
  readonly changes: readonly (readonly [value: number, copies: number])[];
}

/** The reads of each place are in the order of their start. */
export type History = readonly (WriteOperation | CompactRead)[];

/** How often a read returned each value. */
export type Copies = ReadonlyMap<number, number>;

export function countCopies(values: Iterable<number>): Map<number, number> {
  const copies = new Map<number, number>();
  for (const value of values) copies.set(value, (copies.get(value) ?? 0) + 1);
  return copies;
}

export function listChanges(before: Copies | undefined, after: Copies): CompactRead['changes'] {
  const changes: [number, number][] = [];
  for (const [value, copies] of after)
    if (before?.get(value) !== copies) changes.push([value, copies]);
  for (const value of before?.keys() ?? []) if (!after.has(value)) changes.push([value, 0]);
  return changes;
}

export function compactHistory(operations: readonly Operation[]): History {
  const latest = new Map<string, Copies>();
  return operations
    .toSorted((a, b) => a.startMs - b.startMs)
    .map((operation) => {
      if (operation.kind === 'write') return operation;
      const { values = [], ...read } = operation;
      if (read.outcome !== 'ok') return { ...read, changes: [] };
      const copies = countCopies(values);
      const changes = listChanges(latest.get(read.place), copies);
      latest.set(read.place, copies);
      return { ...read, changes };
    });
}

/** The places of the commands that run in a task, or on its network. */
export const placesOf = (name: string) => ({
  task: `in ${name}`,
  network: `on the network of ${name}`,
});
