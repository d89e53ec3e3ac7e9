/** Shows the swarm's list of problems. The page has no rules of its own for them. */

import { titleCase } from '../../../cli/format/units.ts';
import { listPortNames } from '../../../model/sites.ts';
import {
  counted,
  countProblems,
  evaluateHealth,
  formatSpan,
  isRootFailure,
  listWords,
  locateProblems,
  type Overview,
  type Problem,
  type ProblemObjectKind,
  type Severity,
} from '../../problems/index.ts';
import type { Block, Fact, Tone } from '../index.ts';
import { heading, nodeLink, noteBlock, type Sources, serviceLink } from './blocks.ts';

const TONES: Readonly<Record<Severity, Tone>> = {
  failure: 'bad',
  warning: 'warning',
  note: 'muted',
};
const PROBLEMS_MAX = 50;
const SITE_BOXES_MAX = 3;

/** Returns the names of the objects of one kind that have the problem, or one of its effects. */
export function namesIn({ object, affected = [] }: Problem, kind: ProblemObjectKind): string[] {
  return [object, ...affected].flatMap((one) => (one.kind === kind ? one.name : []));
}

/** Returns the problems of each service and its ports, by the service's name. */
export function problemsByService({ problems, ports }: Overview): Map<string, Problem[]> {
  const owners = new Map(
    ports.flatMap(({ port, service }) =>
      listPortNames(port, service).map((name) => [name, service] as const),
    ),
  );
  const found = new Map<string, Problem[]>();
  for (const problem of problems) {
    const ofPorts = namesIn(problem, 'port').flatMap((port) => owners.get(port) ?? []);
    for (const name of new Set([...namesIn(problem, 'service'), ...ofPorts]))
      found.getOrInsertComputed(name, () => []).push(problem);
  }
  return found;
}

/** A note is not shown as the problem of a row. */
export const problemCell = ([worst]: readonly Problem[] = []) =>
  worst === undefined || worst.severity === 'note'
    ? { text: '', tone: undefined }
    : { text: worst.summary, tone: TONES[worst.severity] };

export function verdict(overview: Overview): Block {
  const { problems, scope, node } = overview;
  const health = evaluateHealth(overview);
  const tone = health === 'healthy' ? 'good' : health === 'failing' ? 'bad' : 'warning';
  const subject = scope === 'swarm' ? 'The swarm' : node;
  const serious = problems.filter(({ severity }) => severity !== 'note');
  const places = listPlaces(overview, serious);
  const where = places.length > 0 ? `, at ${listWords(places)}` : '';
  const counts = serious.length > 0 ? `: ${countProblems(serious).join(' and ')}${where}` : '';
  const { length: sites } = problems.filter(isOfflineSite);
  const offline =
    sites > 0 ? ` ${counted(sites, 'site')} ${sites > 1 ? 'are' : 'is'} offline.` : '';
  const [notes] = countProblems(
    problems.filter((one) => one.severity === 'note' && !isOfflineSite(one)),
  );
  const below = notes === undefined ? '' : ` The end of this page has ${notes}.`;
  const limit = scope === 'swarm' ? '' : " A manager's page has the problems of the whole swarm.";
  const text = `${subject} is ${health}${counts}.${offline}${below}${limit}`;
  return { kind: 'text', tone, text };
}

/** Returns where the problems are: each one's object, or the affected nodes if it concerns the swarm, a path or a fault. */
function listPlaces(overview: Overview, problems: readonly Problem[]): string[] {
  const locate = locateProblems(overview);
  return problems.flatMap((problem) =>
    ['swarm', 'path', 'fault'].includes(problem.object.kind)
      ? locate(problem)
      : problem.object.name,
  );
}

const isOfflineSite = ({ code, severity }: Problem): boolean =>
  code === 'site_offline' && severity === 'note';

/** Like `problemBlocks`, but a large fleet's offline sites share one box, in which each has a line. */
export function overviewProblemBlocks({ overview }: Pick<Sources, 'overview'>): Block[] {
  const sites = overview.problems.filter(isOfflineSite);
  if (sites.length <= SITE_BOXES_MAX) return problemBlocks({ overview });
  const details = sites.map((site): Fact => [describeAge(site, overview), site.summary]);
  const text = `Note: ${sites.length} sites are offline; unless that is expected, check their power and uplinks`;
  return [
    ...problemBlocks({ overview }, (problem) => !isOfflineSite(problem)),
    { kind: 'text', tone: TONES.note, text, details },
  ];
}

const describeAge = ({ sinceMs, isFirstSeen }: Problem, { atMs }: Overview): string =>
  `${isFirstSeen ? 'at least ' : ''}${formatSpan(atMs - sinceMs)} ago`;

/** Notes need no action, so each view has them at its end. */
export function putNotesLast(blocks: readonly Block[]): Block[] {
  const isNote = (block: Block) =>
    block.kind === 'text' && block.details !== undefined && block.tone === TONES.note;
  const notes = blocks.filter(isNote);
  const others = blocks.filter((block) => !isNote(block));
  return notes.length > 0 ? [...others, heading('Notes'), ...notes] : others;
}

function linkTo({ object: { kind, name } }: Problem, { nodes, services }: Overview): Fact[] {
  const node = kind === 'node' && nodes.find((one) => one.name === name);
  const service = kind === 'service' && services.find((one) => one.name === name);
  if (node) return [['Node', nodeLink(node.id, name)]];
  if (service) return [['Service', serviceLink(service.id, name)]];
  if (kind === 'port') return [['Port', { text: name, view: 'ports' }]];
  return kind === 'path' ? [['Path', { text: name, view: 'nodes' }]] : [];
}

export function problemBlocks(
  { overview }: Pick<Sources, 'overview'>,
  isShown = (_: Problem) => true,
): Block[] {
  const keyOf = ({ code, object }: NonNullable<Problem['causedBy']>) => `${code} ${object.name}`;
  const causes = new Set(
    overview.problems.filter(isShown).map(({ causedBy }) => causedBy && keyOf(causedBy)),
  );
  const problems = overview.problems.filter((one) => isShown(one) || causes.has(keyOf(one)));
  const listed = problems.filter((one, at) => at < PROBLEMS_MAX || isRootFailure(one));
  const blocks = listed.map((problem): Block => {
    const { severity, summary, evidence, remedy, code } = problem;
    return {
      kind: 'text',
      tone: TONES[severity],
      text: `${titleCase(severity)}: ${summary}`,
      details: [
        ...linkTo(problem, overview),
        ...evidence.map((text, i): Fact => [i === 0 ? 'Evidence' : '', text]),
        ['Remedy', remedy],
        ['Since', { text: `${describeAge(problem, overview)} (${code})`, tone: 'muted' }],
      ],
    };
  });
  const more = problems.length - blocks.length;
  return more > 0
    ? [...blocks, noteBlock(`'shoal status --json' lists ${more} more problems.`)]
    : blocks;
}
