import type { ProblemCode, Severity } from '../../../../model/problem-codes.js';
import type { Age } from '../wire/node-report.js';
import type { Overview, Problem } from '../wire/overview.js';
import type { Facts, NodeFacts } from './facts.js';

/**
 * A condition links an effect to its cause. Nodes and services are given by id.
 *
 * - `lost`: something would make the node look down. `node`: the node does not carry its packets or tasks.
 * - `placement`: no node takes new tasks.
 * - `link`: packets between two nodes suffer. `service`: the service's tasks do not work.
 * - `mtu`: the node's own link limits the size of packets. `certificate`: the host name gets no certificate.
 */
export type Condition =
  | 'quorum'
  | 'engine'
  | 'placement'
  | `${'lost' | 'node' | 'disk' | 'clock' | 'firewall' | 'service' | 'link' | 'mtu' | 'certificate'} ${string}`;

export const linkBetween = (a: string, b: string): Condition =>
  a < b ? `link ${a} ${b}` : `link ${b} ${a}`;

export type Since = Pick<Problem, 'sinceMs' | 'isFirstSeen'>;

/** What a rule states about a problem. A result is listed, or becomes the evidence of an earlier problem. */
export interface RuleResult extends Pick<Problem, 'object' | 'summary' | 'remedy'> {
  readonly severity?: Severity | undefined;
  readonly evidence?: readonly string[];
  readonly nodes?: readonly NodeFacts[];
  /** Without it the problem is dated to when it was first seen. */
  readonly since?: Since | undefined;
  /** A younger result is normal, and not listed. */
  readonly durationMsMin?: number;
  /** The result is an effect of a problem that explains one of these. */
  readonly causes?: readonly Condition[];
  readonly explains?: readonly Condition[];
}

export interface RuleContext extends Facts {
  readonly nodeById: ReadonlyMap<string, NodeFacts>;
  /** The reader has no login, and gets no path, label value or other text that users or hosts have supplied. */
  readonly isPublic: boolean;
  /** Returns an error of a task or an update as the reader may see it. */
  quote(error: string): string;
  /** Returns the problem of an earlier rule that explains one of the conditions. */
  findCause(conditions: readonly Condition[]): object | undefined;
}

export type Rule = (context: RuleContext) => readonly RuleResult[];
export type Rules = { [Code in ProblemCode]?: Rule };

/** An entry of `features/problems.ts`. Commands load that list too, so it is pure: the hook `facts` of a node gathers. */
export interface FeatureProblems {
  readonly rules: Rules;
  /** Returns the feature's fields of the overview. */
  overview?(facts: Facts): Partial<Overview>;
}

export const SWARM = { kind: 'swarm', name: 'swarm' } as const;

export const exactly = (sinceMs: number | undefined): Since | undefined =>
  sinceMs === undefined ? undefined : { sinceMs, isFirstSeen: false };

/** Converts an age in a node's report. */
export function sinceAge(facts: Facts, node: NodeFacts, age: Age | undefined): Since | undefined {
  const atMs = node.reportAtMs ?? facts.atMs;
  return age && { sinceMs: atMs - age.ageMs, isFirstSeen: age.isFirstSeen === true };
}

export function earliest(all: readonly (Since | undefined)[]): Since | undefined {
  return all.reduce((a, b) => (b && (a === undefined || b.sinceMs < a.sinceMs) ? b : a), undefined);
}

/** The node is not ready, and has not answered for itself. */
export const isAway = ({ state, report }: NodeFacts) =>
  report === undefined && (state === 'down' || state === 'disconnected');
