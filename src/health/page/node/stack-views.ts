import { groupBy } from '../../../base/collections.ts';
import {
  describeChange,
  describeOrigin,
  describeOutcome,
  isGoodRelease,
  type ReleaseSummary,
} from '../../../model/releases.ts';
import { nameNodes } from '../../../model/updates/behind.ts';
import { formatSpan } from '../../problems/index.ts';
import type { Block, Cell } from '../index.ts';
import {
  facts,
  flowsLink,
  heading,
  numberCell,
  reasonFor,
  type Sources,
  sortByName,
  stackLink,
  stacksOf,
  table,
  tasksCell,
  titledTable,
} from './blocks.ts';
import { fleetBlocks, foldedNote } from './fleet-views.ts';
import { routeBlocks } from './network-views.ts';
import { problemBlocks, problemCell, problemsByService } from './problem-blocks.ts';
import { serviceTable, tasksTitle } from './service-views.ts';

/** Returns each stack with its services, and their problems with the worst first. */
export function listStacks({ swarm, overview }: Sources) {
  const stacks = stacksOf(swarm.assignments);
  const byService = problemsByService(overview);
  const groups = groupBy(overview.services, ({ name }) => stacks.get(name) ?? '');
  groups.delete('');
  return Array.from(groups, ([name, services]) => {
    const own = new Set(services.flatMap((service) => byService.get(service.name) ?? []));
    const problems = overview.problems.filter((problem) => own.has(problem));
    return { name, services, tasks: tasksCell(services), problems };
  });
}

type Stack = ReturnType<typeof listStacks>[number];

const listReleases = ({ swarm }: Sources, stack: string) =>
  swarm.manager?.stackHistory(stack).releases.toReversed() ?? [];

function outcomeCell(release: ReleaseSummary): Cell {
  const tone = isGoodRelease(release) ? 'good' : 'bad';
  const behind = nameNodes(Object.values(release.behind ?? {}).flat());
  return {
    text: describeOutcome(release) + (behind && `, outdated on ${behind}`),
    tone: release.isInProgress || (behind && tone === 'good') ? 'warning' : tone,
  };
}

/** Only a client with a login learns who has deployed, and which settings have changed. */
function releaseRow(sources: Sources, release: ReleaseSummary): Cell[] {
  const { isAdministrator, nowMs } = sources;
  const { number, atMs, origin, changes, images, cause = '' } = release;
  const shown = changes.map((change) => (isAdministrator ? change : { ...change, fields: [] }));
  const names = Object.values(images).map((image) => image.replace(/(@.{19}).*/, '$1'));
  return [
    String(number),
    `${formatSpan(nowMs - atMs)} ago`,
    outcomeCell(release),
    isAdministrator ? describeOrigin(origin) : origin.kind,
    shown.map(describeChange).join('; '),
    [...new Set(names)].join(', '),
    reasonFor(sources, cause),
  ];
}

export function stacksView(sources: Sources): Block[] {
  const listed = listStacks(sources).filter(
    ({ name, problems }) => !sources.foldedStacks.has(name) || problemCell(problems).text !== '',
  );
  const rows = listed.map(({ name, services, tasks, problems }): Cell[] => {
    const [last] = listReleases(sources, name);
    const release = last ? releaseRow(sources, last).slice(0, 3) : ['', '', ''];
    return [stackLink(name), numberCell(services.length), tasks, ...release, problemCell(problems)];
  });
  const header = [
    'Stack',
    'Services',
    tasksTitle(sources),
    'Release',
    'When',
    'Outcome',
    'Problem',
  ];
  const fleets = fleetBlocks(sources);
  if (fleets.length === 0) return [table(header, sortByName(rows), 'No stacks.')];
  return [...fleets, heading('Stacks'), ...foldedNote(sources), table(header, sortByName(rows))];
}

export function stackView(sources: Sources, { name, services, tasks, problems }: Stack): Block[] {
  const header = ['Release', 'When', 'Outcome', 'Made by', 'Changes', 'Images', 'Cause'];
  const releases = listReleases(sources, name).map((release) => releaseRow(sources, release));
  return [
    facts([
      [tasksTitle(sources), tasks],
      ['Flows', flowsLink('stacks', name, 'Who talks to whom')],
    ]),
    ...problemBlocks(sources, (problem) => problems.includes(problem)),
    ...routeBlocks(sources, services),
    heading('Services'),
    ...serviceTable(sources, services),
    ...titledTable('Releases', table(header, releases)),
  ];
}
