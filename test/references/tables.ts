/** Renders the manual's reference tables. Each page has one, between the two markers. */

import type { Option } from 'commander';
import { findAgentRule } from '../../src/api/core/route-table.ts';
import { SHOAL_PREFIX } from '../../src/api/index.ts';
import { PROBLEM_CODES, PROBLEMS } from '../../src/model/problem-codes.ts';
import type { AgentSurface } from './agent-surface.ts';

const BEGIN = '<!-- The table below is updated by `npm run docs`. -->\n';
const END = '<!-- End of the table. -->';

/** A new route or problem has this description until its author writes one into the page. */
export const UNDESCRIBED = 'UNDESCRIBED';

export const code = (text: string) => `\`${text}\``;
const codeFlags = (text: string) =>
  text.replace(/(?<![\w`-])--[a-z-]+|\bshoal\.[a-z.-]*[a-z]/g, code);

export function formatTable([head = [], ...rows]: readonly string[][]): string {
  const format = (cells: readonly string[]) =>
    `| ${cells.map((cell) => cell.replace(/(?<!\\)\|/g, '\\|')).join(' | ')} |`;
  return [format(head), `|${'---|'.repeat(head.length)}`, ...rows.map(format)].join('\n');
}

/** Returns the page with a new text between its markers. */
export function replaceGenerated(page: string, text: string): string {
  const [begin, end] = [page.indexOf(BEGIN), page.indexOf(END)];
  if (begin < 0 || end < begin) throw new Error(`the page must contain ${BEGIN}and then ${END}`);
  return `${page.slice(0, begin)}${BEGIN}\n${text}\n\n${page.slice(end)}`;
}

export function replaceTable(page: string, rows: readonly string[][]): string {
  return replaceGenerated(page, formatTable(rows));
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

/**
 * The code has no descriptions of routes, so they are taken from the present tables.
 *
 * @param page The text of both pages, so that a route keeps its description when it moves between them.
 */
export function listRoutes(
  { routes }: AgentSurface,
  page: string,
  audience: 'users' | 'agents',
): string[][] {
  const present = page.matchAll(/^\| (`[A-Z]+ [^`]+`) \| [^|]+ \| [^|]+ \| (.*) \|$/gm);
  const descriptions = new Map(Array.from(present, ([, name, text = '']) => [name, text]));
  const rows = routes
    .filter(({ path }) => path.startsWith(SHOAL_PREFIX))
    .filter(
      ({ method, path }) =>
        (findAgentRule(`${method} ${path}`)?.isInternal ? 'agents' : 'users') === audience,
    )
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

/** The code has the order and the severities. The descriptions are taken from the page's present table. */
export function listProblems(page: string): string[][] {
  const present = page.matchAll(/^\| `(\w+)` \| (?:failure|warning|note) \| (.*) \|$/gm);
  const descriptions = new Map(Array.from(present, ([, name, text = '']) => [name, text]));
  const rows = PROBLEM_CODES.map((name) => [
    code(name),
    PROBLEMS[name].severity,
    descriptions.get(name) ?? UNDESCRIBED,
  ]);
  return [['code', 'severity', 'the problem is listed when'], ...rows];
}
