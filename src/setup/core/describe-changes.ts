/** Turns the table of changes into the list that precedes an upgrade. */

import { counted } from '../../health/problems/index.ts';
import type { SwarmObjects } from '../../migrate/changes/affected.ts';
import {
  CHANGES,
  type Change,
  LAST_UNLISTED,
  LISTED_RELEASES,
} from '../../migrate/changes/table.ts';
import { compareReleases } from './checks.ts';

/** Removes the Markdown of a row. Code is kept as it is, in quotes, and a link's page follows its text. */
export const toPlainText = (markdown: string): string =>
  markdown
    .split('`')
    .map((part, at) => (at % 2 === 0 ? part.replaceAll('**', '') : part))
    .reduce((text, part, at, parts) => {
      const code = at % 2 === 1 ? part : parts[at - 1];
      return `${text}${code?.includes("'") ? '"' : "'"}${part}`;
    })
    .replace(/\[([^[\]]{1,200})\]\(([^()]{1,200})\)/g, '$1 ($2)');

/** A pre-release has the changes of its release. */
const coreOf = (version: string) => version.replace(/[-+].*/s, '');

/**
 * Returns the lines to print before the swarm's oldest node is upgraded to `target`. A change is left out only if its
 * test shows that it affects nothing.
 */
export function describeChanges(swarm: SwarmObjects, target: string): string[] {
  const to = coreOf(target);
  // A node that has never connected reports no version.
  const [from] = swarm.nodes.flatMap(({ version }) => version || []).sort(compareReleases);
  if (from === undefined || compareReleases(from, to) >= 0) return [];
  const isReached = (release: string) => compareReleases(release, to) <= 0;
  const isCrossed = (release: string) => compareReleases(release, from) > 0 && isReached(release);
  const rows = Object.values<Change>(CHANGES)
    .filter(({ release, undoneIn }) => isCrossed(release) && !(undoneIn && isReached(undoneIn)))
    .map((change) => ({ ...change, names: change.find?.(swarm).sort() ?? [] }));
  const found = rows.filter(({ names }) => names.length > 0);
  const unknown = rows.filter(
    ({ names, find, isPartial }) => !names.length && (!find || isPartial),
  );
  const unaffected = rows.length - found.length - unknown.length;

  const section = (title: string, listed: typeof rows) =>
    listed.flatMap(({ ifYou, remedy, names }, at) => [
      ...(at === 0 ? [title] : []),
      `  ${names.length > 0 ? `${names.join(', ')}: if` : 'If'} you ${toPlainText(ifYou)}:`,
      `    ${toPlainText(remedy)}`,
    ]);
  const newest = LISTED_RELEASES.at(-1) ?? '';
  const gaps = [
    ...(isCrossed(LAST_UNLISTED) ? [`up to ${LAST_UNLISTED}`] : []),
    ...(compareReleases(to, newest) > 0 ? [`after ${newest}`] : []),
  ];
  return [
    ...section(`Changes since ${coreOf(from)} may affect these services and nodes:`, found),
    ...section('Shoal cannot tell whether these changes affect you:', unknown),
    ...(unaffected > 0
      ? [`No service or node matches ${counted(unaffected, 'other change')}.`]
      : []),
    ...gaps.map(
      (gap) => `This list lacks the changes ${gap}: read "Before you upgrade" in the changelog.`,
    ),
  ];
}
