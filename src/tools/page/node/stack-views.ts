import { groupBy } from '../../../base/collections.js';
import type { Block, Cell } from '../index.js';
import {
  facts,
  flowsLink,
  heading,
  numberCell,
  type Sources,
  shareCell,
  sortByName,
  stackLink,
  stacksOf,
  table,
} from './blocks.js';
import { routeBlocks } from './network-views.js';
import { problemBlocks, problemCell, problemsByService } from './problem-blocks.js';
import { serviceTable } from './service-views.js';

/** Returns each stack with its services, and their problems with the worst first. */
export function listStacks({ swarm, overview }: Sources) {
  const stacks = stacksOf(swarm.assignments);
  const byService = problemsByService(overview);
  const groups = groupBy(overview.services, ({ name }) => stacks.get(name) ?? '');
  groups.delete('');
  return Array.from(groups, ([name, services]) => {
    const own = new Set(services.flatMap((service) => byService.get(service.name) ?? []));
    const lasting = services.filter(({ completed }) => completed === undefined);
    const sum = (key: 'running' | 'desired') => lasting.reduce((all, one) => all + one[key], 0);
    return {
      name,
      services,
      tasks: shareCell(sum('running'), sum('desired')),
      problems: overview.problems.filter((problem) => own.has(problem)),
    };
  });
}

type Stack = ReturnType<typeof listStacks>[number];

export function stacksView(sources: Sources): Block[] {
  const rows = listStacks(sources).map(({ name, services, tasks, problems }): Cell[] => [
    stackLink(name),
    numberCell(services.length),
    tasks,
    problemCell(problems),
  ]);
  const tasks = sources.swarm.manager ? 'Tasks' : 'Tasks here';
  return [table(['Stack', 'Services', tasks, 'Problem'], sortByName(rows), 'No stacks.')];
}

export function stackView(sources: Sources, { name, services, tasks, problems }: Stack): Block[] {
  return [
    facts([
      [sources.swarm.manager ? 'Tasks' : 'Tasks here', tasks],
      ['Flows', flowsLink('stacks', name, 'Who talks to whom')],
    ]),
    ...problemBlocks(sources, problems),
    ...routeBlocks(sources, services),
    heading('Services'),
    ...serviceTable(sources, services),
  ];
}
