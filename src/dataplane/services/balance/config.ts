import { compareFields } from '../../../base/compare-fields.ts';
import { type LabelValue, readLabel } from '../../../model/labels.ts';

export type BalanceMethod = LabelValue<'shoal.balance'>;

/** Outlier detection (passive health checks). */
export interface OutlierConfig {
  /** Consecutive failures that eject a backend; 0: never. */
  readonly failures: number;
  /** Duration of the first ejection; doubled for each consecutive one, up to `EJECTION_MS_MAX`. */
  readonly ejectionMs: number;
  /** Largest share of the ready backends that may be ejected, from 0 to 1. */
  readonly ceiling: number;
  /** Responses that take this many times as long as those of most other backends are slow (TCP); 0: off. */
  readonly slowFactor: number;
}

/** Response timeout: from the client's first byte to the backend's (TCP). */
export const RESPONSE_TIMEOUT_MS = 1000;

export interface BalanceConfig {
  readonly method: BalanceMethod;
  /** The key is the task's slot number. A slot without a weight has 1. */
  readonly weights: ReadonlyMap<number, number>;
  /** Session affinity: time after a client's last flow in which it gets the same backend; 0: off. */
  readonly affinityMs: number;
  /** Prefer backends on this node. */
  readonly preferLocal: boolean;
  /** With `preferLocal`, remote backends are used when local ones have more flows than this. Zero means no limit. */
  readonly overflowAt: number;
  /** Time in which a new backend reaches its full share; 0: at once. */
  readonly slowStartMs: number;
  readonly outlier: OutlierConfig;
  /** Equal for the VIPs of one cluster's members, which may reach each other's starting backends. */
  readonly memberKey?: string;
}

export const EJECTION_MS_MAX = 300_000;

/** Round robin, as in Docker Swarm. */
export const DEFAULT_BALANCE: BalanceConfig = {
  method: readLabel('shoal.balance'),
  weights: new Map(),
  affinityMs: 0,
  preferLocal: false,
  overflowAt: 0,
  slowStartMs: 0,
  outlier: {
    failures: readLabel('shoal.outlier.failures'),
    ejectionMs: readLabel('shoal.outlier.ejection'),
    ceiling: readLabel('shoal.outlier.ceiling'),
    slowFactor: 5,
  },
};

export const sameBalance = compareFields<BalanceConfig>({
  method: 'value',
  memberKey: 'value',
  affinityMs: 'value',
  preferLocal: 'value',
  overflowAt: 'value',
  slowStartMs: 'value',
  outlier: compareFields<OutlierConfig>({
    failures: 'value',
    ejectionMs: 'value',
    ceiling: 'value',
    slowFactor: 'value',
  }),
  weights: (a, b) =>
    a.size === b.size && a.entries().every(([slot, weight]) => b.get(slot) === weight),
});

/**
 * Whether a setting makes the choice of a backend depend on the client or on other flows. Otherwise the eBPF programs
 * choose by themselves and the proxy in advance, which would ignore it. A new field does not compile without a row.
 */
const NEEDS_CHOICE_PER_FLOW: Readonly<
  Record<keyof BalanceConfig, false | ((config: BalanceConfig) => boolean)>
> = {
  method: ({ method }) => method !== 'rr' && method !== 'wrr',
  affinityMs: ({ affinityMs }) => affinityMs > 0,
  overflowAt: ({ overflowAt }) => overflowAt > 0,
  // These only change which backends are listed, or how often.
  weights: false,
  preferLocal: false,
  memberKey: false,
  // These need it only for a while, which `Balancer.isPredictable` tracks.
  slowStartMs: false,
  outlier: false,
};

export const needsChoicePerFlow = (config: BalanceConfig): boolean =>
  Object.values(NEEDS_CHOICE_PER_FLOW).some((needs) => needs !== false && needs(config));

/** A `BalanceConfig` as JSON. */
export type BalanceRow = ReturnType<typeof encodeBalance>;

export const encodeBalance = (config: BalanceConfig) => ({
  ...config,
  weights: [...config.weights],
});

export const decodeBalance = (row: BalanceRow): BalanceConfig => ({
  ...row,
  weights: new Map(row.weights),
});
