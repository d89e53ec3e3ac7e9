/** Renders the changelog's tables under "Before you upgrade". */

import { CHANGES, type Change, LISTED_RELEASES } from '../../src/migrate/changes/table.ts';
import { replaceTable } from './tables.ts';

export function updateChangelog(page: string): string {
  return LISTED_RELEASES.reduce((text, release) => {
    const start = text.indexOf(`\n## ${release}\n`);
    if (start < 0) throw new Error(`the changelog must have a section '## ${release}'`);
    const end = text.indexOf('\n## ', start + 1);
    const rows = Object.values<Change>(CHANGES)
      .filter((change) => change.release === release)
      .map(({ ifYou, remedy }) => [ifYou, remedy]);
    const section = replaceTable(text.slice(start, end), [['if you', 'do this'], ...rows]);
    return `${text.slice(0, start)}${section}${text.slice(end)}`;
  }, page);
}
