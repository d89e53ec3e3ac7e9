/**
 * `npm run docs` brings the manual's generated references up to date with the code. With
 * `--check` it writes nothing. It exits with 1, and says what to do, if a page is left out of date.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { addAgentFlags } from '../../src/agent/command.ts';
import { AGENT_RULES } from '../../src/api/core/route-table.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { makeProgram } from '../../src/commands.ts';
import { WARNINGS } from '../../src/model/warnings.ts';
import { readAgentSurface } from './agent-surface.ts';
import { updateChangelog } from './changes.ts';
import { describeCommands } from './commands.ts';
import { describeLabels } from './labels.ts';
import { updateLimits } from './limits.ts';
import {
  listMetrics,
  listOptions,
  listProblems,
  listRoutes,
  replaceGenerated,
  replaceTable,
  UNDESCRIBED,
} from './tables.ts';

const USER_ROUTES = 'docs/reference/api.md';
const AGENT_ROUTES = 'docs/internals/agent-routes.md';

/** @returns What is left to do, in one sentence each. */
async function update(isCheck: boolean): Promise<string[]> {
  const surface = await readAgentSurface();
  const program = await makeProgram(['help', 'agent']);
  const described = [USER_ROUTES, AGENT_ROUTES]
    .map((name) => readFileSync(join(packageRoot(), name), 'utf8'))
    .join('\n');
  const pages: Readonly<Record<string, (page: string) => string>> = {
    'docs/reference/commands.md': (page) => replaceGenerated(page, describeCommands(program)),
    'docs/reference/labels.md': (page) => replaceGenerated(page, describeLabels()),
    'docs/reference/options.md': (page) =>
      replaceTable(page, listOptions(addAgentFlags(new Command()).options)),
    'docs/problems.md': (page) => replaceTable(page, listProblems(page)),
    'docs/reference/metrics.md': (page) => replaceTable(page, listMetrics(surface)),
    [USER_ROUTES]: (page) => replaceTable(page, listRoutes(surface, described, 'users')),
    [AGENT_ROUTES]: (page) => replaceTable(page, listRoutes(surface, described, 'agents')),
    'docs/reference/warnings.md': (page) =>
      replaceTable(page, [
        ['warning', 'why the command succeeds'],
        ...Object.values(WARNINGS).map(({ about, reason }) => [about, reason]),
      ]),
    'docs/reference/limits.md': updateLimits,
    'CHANGELOG.md': updateChangelog,
  };
  const served = new Set(surface.routes.map(({ method, path }) => `${method} ${path}`));
  const stale = Object.keys(AGENT_RULES).filter((name) => !served.has(name));
  if (stale.length > 0) return [`the table of roles has rows without a route: ${stale.join(', ')}`];
  return Object.entries(pages).flatMap(([name, render]) => {
    const path = join(packageRoot(), name);
    const before = readFileSync(path, 'utf8');
    const after = render(before);
    if (after !== before && isCheck) return `${name} differs from the code: run 'npm run docs'`;
    if (after !== before) writeFileSync(path, after);
    return after.includes(UNDESCRIBED) ? `${name} has a new row: replace ${UNDESCRIBED} in it` : [];
  });
}

const left = await update(process.argv.includes('--check')).catch((error) => [String(error)]);
// The agent that was cut short may have left timers.
process.stderr.write(left.map((text) => `${text}\n`).join(''), () =>
  process.exit(left.length > 0 ? 1 : 0),
);
