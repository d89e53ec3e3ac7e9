/** Renders the manual's reference tables. Each page has one, between the two markers. */

import type { Option } from 'commander';
import { findAgentRule } from '../../src/api/core/route-table.js';
import { SHOAL_PREFIX } from '../../src/api/index.js';
import type { AgentSurface } from './agent-surface.js';

const BEGIN = '<!-- The table below is updated by `npm run docs`. -->\n';
const END = '<!-- End of the table. -->';

/** A new route has this description until its author writes one into the page. */
export const UNDESCRIBED = 'UNDESCRIBED';

const code = (text: string) => `\`${text}\``;
const codeFlags = (text: string) =>
  text.replace(/(?<![\w`-])--[a-z-]+|\bshoal\.[a-z.-]*[a-z]/g, code);

/** Returns the page with a new table between its markers. */
export function replaceTable(page: string, [head = [], ...rows]: readonly string[][]): string {
  const [begin, end] = [page.indexOf(BEGIN), page.indexOf(END)];
  if (begin < 0 || end < begin) throw new Error(`the page must contain ${BEGIN}and then ${END}`);
  const format = (cells: readonly string[]) =>
    `| ${cells.map((cell) => cell.replace(/(?<!\\)\|/g, '\\|')).join(' | ')} |`;
  const lines = [format(head), `|${'---|'.repeat(head.length)}`, ...rows.map(format)];
  return `${page.slice(0, begin)}${BEGIN}\n${lines.join('\n')}\n\n${page.slice(end)}`;
}

export function listOptions(options: readonly Option[]): string[][] {
  const rows = options.map(({ flags, description }) => {
    const [clause = '', fallback = '–'] = / \(default: ([^)]*)\)/.exec(description) ?? [];
    return [code(flags), codeFlags(description.replace(clause, '')), codeFlags(fallback)];
  });
  return [['option', 'meaning', 'default'], ...rows];
}

const compare = (a: string, b: string) => (a < b ? -1 : Number(a > b));

export function listMetrics({ metrics }: AgentSurface): string[][] {
  const rows = [...metrics]
    .sort((a, b) => compare(a.name, b.name))
    .map(({ name, kind, labelNames = [], help }) => [
      code(name),
      kind,
      labelNames.map(code).join(', ') || '–',
      help,
    ]);
  return [['metric', 'type', 'labels', 'meaning'], ...rows];
}

/** The code has no descriptions of routes, so they are taken from the page's present table. */
export function listRoutes({ routes }: AgentSurface, page: string): string[][] {
  const present = page.matchAll(/^\| (`[A-Z]+ [^`]+`) \| [^|]+ \| [^|]+ \| (.*) \|$/gm);
  const descriptions = new Map(Array.from(present, ([, name, text = '']) => [name, text]));
  const rows = routes
    .filter(({ path }) => path.startsWith(SHOAL_PREFIX))
    .sort((a, b) => compare(a.path, b.path) || compare(a.method, b.method))
    .map(({ method, path }) => {
      const { role = 'admin', peers = 'no' } = findAgentRule(`${method} ${path}`) ?? {};
      const name = code(`${method} ${path.slice(SHOAL_PREFIX.length - 1)}`);
      return [
        name,
        path.endsWith('*') ? 'that of the route' : role,
        peers,
        descriptions.get(name) ?? UNDESCRIBED,
      ];
    });
  return [['route', 'least role', 'open to other nodes', 'what it does'], ...rows];
}
