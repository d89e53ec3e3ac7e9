/** Decides which services make up a scenario's application. */
import { attempt } from '../base/attempt.ts';
import { nameOf, readTerms } from '../faults/wire/sides.ts';
import { parseFault } from '../faults/wire/syntax.ts';
import { commandsOf, type Scenario } from './scenario.ts';
import type { ScenarioTask, TaskFinder } from './tasks.ts';

/**
 * Returns all services of a lab. On an existing swarm, only those count that the scenario's commands or faults name.
 *
 * @param usedIds The services that the run has watched or entered so far.
 * @throws CliError
 */
export async function listMemberServices(
  scenario: Scenario,
  tasks: Pick<TaskFinder, 'list' | 'find'>,
  usedIds: readonly string[],
): Promise<string[]> {
  const targets = commandsOf(scenario).flatMap(({ target }) => target || []);
  const sides = scenario.steps
    .flatMap(({ faults }) => faults)
    .flatMap((one) => attempt(() => parseFault(one))?.between?.sides.flat() ?? []);
  const terms = new Set(readTerms(sides).map(nameOf));
  if (!scenario.compose && usedIds.length + targets.length + terms.size === 0) return [];
  const all = await tasks.list();
  const named = targets.flatMap((target) => tasks.find(target));
  const ids = new Set([...usedIds, ...named.map(({ serviceId }) => serviceId)]);
  const isNamed = (task: ScenarioTask) =>
    ids.has(task.serviceId) || task.terms.some((term) => terms.has(term));
  const members = scenario.compose ? all : all.filter(isNamed);
  return [...new Set(members.flatMap(({ services }) => services.at(-1) ?? []))];
}
