import type {
  Condition,
  ConditionKind,
  DetectedProblem,
  ProblemCode,
} from '../../../model/problem-codes.ts';
import type { Age } from '../wire/node-report.ts';
import type { Overview } from '../wire/overview.ts';
import type { Facts, NodeFacts, ServiceFacts } from './facts.ts';
import type { OfflineSite } from './offline-sites.ts';

export const linkBetween = (a: string, b: string): Condition =>
  a < b ? `link ${a} ${b}` : `link ${b} ${a}`;

export const conditionsOf = (kind: ConditionKind, objects: readonly { readonly id: string }[]) =>
  objects.map(({ id }): Condition => `${kind} ${id}`);

export interface RuleContext extends Facts {
  readonly nodeById: ReadonlyMap<string, NodeFacts>;
  readonly offlineSites: readonly OfflineSite[];
  /** The reader has no login, and gets no path, label value or other text that users or hosts have supplied. */
  readonly isPublic: boolean;
  /** Returns an error of a task or an update as the reader may see it. */
  quote(error: string): string;
  dependenciesOf(serviceId: string): readonly ServiceFacts[];
  /** Returns the problem of an earlier rule that explains one of the conditions. */
  findCause(conditions: readonly Condition[]): DetectedProblem | undefined;
}

export type Rule = (context: RuleContext) => readonly (DetectedProblem | undefined)[];
export type Rules = { [Code in ProblemCode]?: Rule };

/** An entry of `features/problems.ts`. Commands load that list too, so it is pure: the hook `facts` of a node gathers. */
export interface FeatureProblems {
  readonly rules: Rules;
  /** Returns the feature's fields of the overview. */
  overview?(facts: Facts, isPublic: boolean): Partial<Overview>;
}

export const SWARM = { kind: 'swarm', name: 'swarm' } as const;

/** Makes a rule that checks each service, which is the object of what it finds. */
export const serviceRule =
  (check: (service: ServiceFacts, context: RuleContext) => DetectedProblem | undefined): Rule =>
  (context) =>
    context.services.map((service) => {
      const found = check(service, context);
      return found && { object: { kind: 'service', name: service.name }, ...found };
    });

export const exactly = ({ atMs }: Facts, sinceMs: number | undefined): Age | undefined =>
  sinceMs === undefined ? undefined : { ageMs: atMs - sinceMs };

/** Adds the age of a node's report to an age in it. */
export const sinceAge = ({ atMs }: Facts, node: NodeFacts, age: Age | undefined): Age | undefined =>
  age && { ...age, ageMs: age.ageMs + (atMs - (node.reportAtMs ?? atMs)) };

export const earliest = (all: readonly (Age | undefined)[]) =>
  all.reduce((a, b) => (b && (a === undefined || b.ageMs > a.ageMs) ? b : a), undefined);

/** The node is not ready, and has not answered for itself. */
export const isUnreachable = ({ state, report }: NodeFacts) =>
  report === undefined && (state === 'down' || state === 'disconnected');

/** The managers keep such a node down until it is upgraded, whether or not its host is up. */
export const isOutdated = (node: NodeFacts): node is NodeFacts & { outdatedVersion: string } =>
  node.outdatedVersion !== undefined && isUnreachable(node) && !node.hasLeft && !node.isSuperseded;

export const isManager = (node: NodeFacts) => node.role !== 'worker' && !node.isPromotionPending;
