interface Target {
  /** The test files that record the figure, relative to `test/` and without `.ts`. */
  readonly tests: readonly string[];
  readonly min?: number;
  readonly max?: number;
}

/** Limits for an idle machine. The throughput floors are far below the usual rates. */
export const TARGETS = {
  'driver TCP, Mbit/s': {
    tests: ['dataplane/overlay/e2e-native.test', 'dataplane/overlay/e2e-portable.test'],
    min: 20,
  },
  'fragmented TCP, Mbit/s': { tests: ['dataplane/io/native-e2e.test'], min: 20 },
  'driver UDP loss at 50 Mbit/s, %': { tests: ['dataplane/io/native-e2e.test'], max: 20 },
  'overlay TCP, Mbit/s': { tests: ['e2e/programs.test'], min: 200 },
  'overlay UDP loss at 10 Mbit/s, %': { tests: ['e2e/programs.test'], max: 5 },
  'encrypted TCP, Mbit/s': { tests: ['e2e/encrypted-network.test'], min: 10 },
  'TCP with kernel VXLAN, Mbit/s': { tests: ['e2e/interop.test'], min: 500 },
  'UDP loss with kernel VXLAN at 10 Mbit/s, %': { tests: ['e2e/interop.test'], max: 10 },
  'TCP rate during a flood, % of normal': { tests: ['e2e/robustness.test'], min: 5 },
  'ping loss during a flood, %': { tests: ['e2e/robustness.test'], max: 10 },
  'DNS queries answered during a flood': { tests: ['e2e/robustness.test'], min: 5 },
  'connectivity after a partition, ms': { tests: ['e2e/partition.test'], max: 3_000 },
  'equal tables after a partition, ms': { tests: ['e2e/partition.test'], max: 3_000 },
  'write error as the quorum is lost, ms': { tests: ['e2e/managers-quorum.test'], max: 18_000 },
  'write error without a quorum, ms': { tests: ['e2e/managers-quorum.test'], max: 12_000 },
  'median policy change on ten nodes, ms': { tests: ['e2e/policy-ten-nodes.release'], max: 1_000 },
  'last request to a hung task, ms': { tests: ['e2e/vip-outliers.test'], max: 3_000 },
  'first pings answered within 1 s, of 5': { tests: ['e2e/attach.test'], min: 4 },
  'shutdown under systemd, ms': { tests: ['e2e/systemd.test'], max: 80_000 },
} as const satisfies Record<string, Target>;

export type FigureName = keyof typeof TARGETS;

export interface Figure {
  readonly name: FigureName;
  readonly value: number;
}

export interface Verdict {
  readonly limit: string;
  readonly values: readonly number[];
  readonly result: 'ok' | 'missed' | 'not measured';
}

/** A target is met if it was measured and every measurement is within its limit. */
export function checkTarget(name: FigureName, figures: readonly Figure[]): Verdict {
  const { min = -Infinity, max = Infinity }: Target = TARGETS[name];
  const limit = max === Infinity ? `at least ${min}` : `at most ${max}`;
  const values = figures.filter((figure) => figure.name === name).map(({ value }) => value);
  if (values.length === 0) return { limit, values, result: 'not measured' };
  const isMet = values.every((value) => Number.isFinite(value) && value >= min && value <= max);
  return { limit, values, result: isMet ? 'ok' : 'missed' };
}
