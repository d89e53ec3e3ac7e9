import { sumOf } from '../../base/collections.ts';
import { type Line, type Span, toned } from '../../cli/terminal/lines.ts';
import type { Size } from '../../cli/terminal/streams.ts';
import {
  counted,
  countProblems,
  describeNodeState,
  describeSample,
  evaluateHealth,
  foldFleetRepeats,
  formatSpan,
  listMembers,
  listWords,
  type Overview,
} from '../problems/index.ts';
import { layOutProblems } from './problem-lines.ts';
import { buildTables, layOutTable } from './tables.ts';

const HEALTH_TONES = {
  healthy: 'good',
  'not ready': 'warning',
  degraded: 'warning',
  failing: 'bad',
} as const;

const mutedLine = (text: string): Line => [toned(text, 'muted')];

/**
 * Lays out `shoal status`, and leaves one row of the terminal for the prompt. The size may be infinite.
 *
 * @param textColumns The problems wrap at this width.
 */
export function layOutStatus(
  overview: Overview,
  { columns, rows }: Size,
  textColumns: number = columns,
): Line[] {
  const tables = buildTables(overview);
  const { problems, omissions } = Number.isFinite(rows)
    ? foldFleetRepeats(overview)
    : { problems: overview.problems, omissions: [] };
  const limits = [...omissions, ...describeLimits(overview), ...describeManagers(overview)].map(
    mutedLine,
  );
  const height = rows - 1;
  // Problems may take all but one line for each table, and the empty line above them.
  const room = height - 1 - limits.length - (tables.length > 0 ? tables.length + 1 : 0);
  const needs = tables.map((table) => table.rows.length + 1);
  const spare = needs.reduce((lines, need) => lines - need - 1, height - 1 - limits.length);
  const top = [
    layOutVerdict(overview),
    ...layOutProblems({ problems, atMs: overview.atMs }, textColumns, room, spare),
    ...limits,
  ];
  const left = height - top.length;
  const isSpaced = left >= needs.reduce((sum, need) => sum + 1 + Math.min(need, 3), 0);
  const shares = share(left - (isSpaced ? tables.length : 1), needs);
  const bottom = tables.flatMap((table, at) => [
    ...(isSpaced || at === 0 ? [[]] : []),
    ...layOutTable(table, columns, shares[at] ?? 1),
  ]);
  return [...top, ...bottom];
}

/** Lays out `shoal status --short`: one line for a healthy swarm, because the verdict only counts the notes. */
export function layOutShortStatus(overview: Overview, columns: number): Line[] {
  const folded = foldFleetRepeats(overview);
  const problems = folded.problems.filter(({ severity }) => severity !== 'note');
  return [
    layOutVerdict(overview),
    ...layOutProblems({ problems, atMs: overview.atMs }, columns, Infinity, Infinity),
    ...folded.omissions.map(mutedLine),
  ];
}

/** Says in one line how the swarm is, and which node says so. */
export function layOutVerdict(overview: Overview): Span[] {
  const { problems, scope, node, state, nodes } = overview;
  const health = evaluateHealth(overview);
  if (state === 'inactive' && health === 'healthy')
    return [toned('Node is not part of a swarm', 'warning'), toned(` (${node})`, 'muted')];
  const self = nodes.find(({ name }) => name === node);
  const count = (wanted: string) => nodes.filter((one) => describeNodeState(one) === wanted).length;
  const silent = count('silent') > 0 ? `, ${count('silent')} more silent` : '';
  const { length: sites } = problems.filter(({ object }) => object.kind === 'site');
  const offline = sites > 0 ? `; ${counted(sites, 'site')} offline` : '';
  const ofNodes =
    scope === 'swarm'
      ? `; ${count('ready')} of ${counted(listMembers(overview).length, 'node')} ready${silent}${offline}`
      : '';
  return [
    toned(`${scope === 'swarm' ? 'Swarm' : 'Node'} is ${health}`, HEALTH_TONES[health]),
    `: ${countProblems(problems).join(', ') || (health === 'healthy' ? 'no problems' : 'no problems yet')}${ofNodes}`,
    toned(` (${node}, ${self?.role ?? state})`, 'muted'),
  ];
}

/** Says what the answer does not cover. */
function describeLimits(overview: Overview): string[] {
  const { state, scope, staleMs, unanswered } = overview;
  return [
    state === 'active' &&
      scope === 'node' &&
      'This is what one node knows: a manager shows the whole swarm.',
    staleMs !== undefined &&
      `There is no quorum, so the state of services and tasks is ${formatSpan(staleMs)} old.`,
    describeSample(overview),
    unanswered.length > 0 && `No response came from ${listWords(unanswered)}.`,
  ].filter((text) => typeof text === 'string');
}

/** `docker node promote` cannot print a warning. Once a manager is lost, its problem says how many are left. */
function describeManagers(overview: Overview): string[] {
  const managers = listMembers(overview).filter(({ role }) => role !== 'worker');
  return overview.scope === 'swarm' &&
    managers.length === 2 &&
    evaluateHealth(overview) === 'healthy'
    ? ['Two managers tolerate no failure: promote a third, or keep only one.']
    : [];
}

/** Divides lines evenly. What a table does not need goes to the others, and each gets at least one. */
function share(lines: number, needs: readonly number[]): number[] {
  if (sumOf(needs, (need) => need) <= lines) return [...needs];
  const shares = needs.map(() => 1);
  let left = lines - shares.length;
  for (let before = -1; left !== before;) {
    before = left;
    for (const [at, need] of needs.entries()) {
      const has = shares[at] ?? 1;
      // A table needs three lines to show its header, a row and the count of the rest.
      const step = has === 1 ? Math.min(need, 3) - 1 : 1;
      if (has >= need || step > left) continue;
      shares[at] = has + step;
      left -= step;
    }
  }
  return shares;
}
