/** What one process has done. Messages and bytes are those sent and received. */
export class Counts {
  messages = 0;
  bytes = 0;
  /** Inputs of its cores; for a manager, the events of its process. */
  steps = 0;

  add(bytes: number): void {
    this.messages += 1;
    this.bytes += bytes;
  }
}

const FIELDS = ['messages', 'bytes', 'steps'] as const;

export interface FleetSize {
  readonly nodes: number;
  readonly seed: number;
}

/** The figures of one scenario, by their names. Times that are `NaN` were not reached. */
export interface Outcome {
  readonly scenario: string;
  readonly figures: Readonly<Record<string, number>>;
}

export type Report = (outcome: Outcome) => void;

/** Returns the mean and the highest count of a node, and starts counting anew. */
export function takeCounts(all: readonly Counts[]): Record<string, number> {
  const figures = FIELDS.flatMap((field) => {
    const values = all.map((counts) => counts[field]);
    for (const counts of all) counts[field] = 0;
    return [
      [field, values.reduce((a, b) => a + b, 0) / values.length],
      [`${field} max`, Math.max(...values)],
    ];
  });
  return Object.fromEntries(figures);
}

/** A rack has a twenty-fifth of the nodes. Racks and partitions take the last nodes, which are workers. */
export const rackOf = <Node>(nodes: readonly Node[]) => nodes.slice(-Math.ceil(nodes.length / 25));
export const thirdOf = <Node>(nodes: readonly Node[]) => nodes.slice(-Math.floor(nodes.length / 3));

/** Ids are as long as real ones, because they are much of each message. */
export const idOf = (kind: string, index: number) => `${kind}${index}`.padStart(25, '0');
export const addressOf = (index: number) => `198.18.${index >> 8}.${index & 255}`;

export const JOINS_PER_SECOND = 50;
export const REST_MS = 30_000;
export const PARTITION_MS = 20_000;
/** All agents stop at once, and each is back after a time between these two. */
export const RESTART_MS = [2_000, 4_000] as const;
