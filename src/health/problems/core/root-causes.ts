/**
 * Links the failure of an application to the problem that probably causes it, such as a database that is down.
 *
 * Unlike an effect, a symptom remains a problem of its own: that a service calls a failing one does not prove why it fails.
 */
import type { Condition, DetectedProblem } from '../../../model/problem-codes.ts';
import type { RuleContext } from './rule.ts';

/**
 * Maps each symptom to the end of its chain of causes. Symptoms that only point to each other have no entry.
 *
 * @param findListed Returns the listed problem that explains a condition, unless it began long after the symptom.
 */
export function findRootCauses(
  problems: readonly DetectedProblem[],
  { dependenciesOf }: Pick<RuleContext, 'dependenciesOf'>,
  findListed: (condition: Condition, symptom: DetectedProblem) => DetectedProblem | undefined,
): Map<DetectedProblem, DetectedProblem> {
  const listCauses = (problem: DetectedProblem): DetectedProblem[] => {
    const id = problem.symptom?.serviceId;
    if (id === undefined) return [];
    const servers = dependenciesOf(id).map((one) => one.id);
    // The strongest evidence comes first.
    const tiers: Condition[][] = [
      [`calls ${id}`],
      servers.flatMap((one): Condition[] => [`service ${one}`, `responses ${one}`]),
      [id, ...servers].map((one): Condition => `memory ${one}`),
    ];
    const found = tiers.map((tier) =>
      tier.flatMap((one) => findListed(one, problem) ?? []).filter((one) => one !== problem),
    );
    return found.find((causes) => causes.length > 0) ?? [];
  };
  const symptomsOf = new Map<DetectedProblem, DetectedProblem[]>();
  const queue: DetectedProblem[] = [];
  for (const problem of problems) {
    const causes = listCauses(problem);
    if (causes.length === 0) queue.push(problem);
    for (const cause of causes) symptomsOf.getOrInsertComputed(cause, () => []).push(problem);
  }
  // Breadth-first search from the problems that have no cause.
  const roots = new Map<DetectedProblem, DetectedProblem>();
  for (const cause of queue)
    for (const symptom of symptomsOf.get(cause) ?? []) {
      if (roots.has(symptom)) continue;
      roots.set(symptom, roots.get(cause) ?? cause);
      queue.push(symptom);
    }
  return roots;
}
