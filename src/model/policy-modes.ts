/** Decides which labels set the mode of network policy. The API and the problems compare modes, and `features/policy` applies them. */
import { readLabel } from './labels.ts';
import type { Labels } from './swarm-model.ts';

/** Each mode is stricter than those before it. */
const MODES = ['off', 'audit', 'enforce'] as const;
type Mode = (typeof MODES)[number];

export const POLICY_SCOPES = ['service', 'network', 'swarm'] as const;
export type PolicyScope = (typeof POLICY_SCOPES)[number];

/** The labels that bear on one destination on one network. */
export interface PolicyLabels {
  /** An attachment has none. */
  readonly service?: Labels | undefined;
  readonly network: Labels;
  readonly swarm: Labels;
}

/** The labels from which a service may inherit a mode. */
export interface PolicyDefaults {
  readonly networks: readonly Labels[];
  readonly swarm: Labels;
}

/** The nearest object with a label for incoming flows sets their mode, so a swarm's `audit` never weakens a service's rules. */
export function findAcceptMode(labels: PolicyLabels): { mode: Mode; scope: PolicyScope } {
  for (const scope of POLICY_SCOPES) {
    const own = labels[scope] ?? {};
    // The networks of `shoal bench` carry only its own traffic, which the swarm's default would stop.
    if (scope === 'swarm' && 'shoal.bench' in labels.network) break;
    if (own['shoal.policy'] !== undefined || own['shoal.accept'] !== undefined)
      return { mode: readLabel('shoal.policy', own) ?? 'enforce', scope };
  }
  return { mode: 'off', scope: 'swarm' };
}

export function findReachMode(service: Labels, swarm: Labels): Mode {
  const [own, shared] = [service, swarm].map((labels) => readLabel('shoal.reach', labels));
  if (own === undefined && shared === undefined) return 'off';
  return readLabel('shoal.policy', service, own === undefined ? swarm : {}) ?? 'enforce';
}

/** Returns the mode of a service's flows to the outside, and then that of its incoming flows on each network. */
export function listPolicyModes(service: Labels, { networks, swarm }: PolicyDefaults): Mode[] {
  const incoming = (networks.length === 0 ? [{}] : networks).map(
    (network) => findAcceptMode({ service, network, swarm }).mode,
  );
  return [findReachMode(service, swarm), ...incoming];
}

/** Takes two results of `listPolicyModes`, and returns a phrase for each direction whose mode has become weaker. */
export function describeWeakening(before: readonly Mode[], after: readonly Mode[]): string[] {
  const phrases = before.flatMap((old, at) => {
    const now = after[at] ?? old;
    if (MODES.indexOf(now) >= MODES.indexOf(old)) return [];
    return `${at === 0 ? 'flows to the outside' : 'incoming flows'} from ${old} to ${now}`;
  });
  return [...new Set(phrases)];
}
