/**
 * `npm run docs` brings the manual's tables of agent options, metrics and routes up to date with the code. With
 * `--check` it writes nothing. It exits with 1, and says what to do, if a page is left out of date.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { addAgentFlags } from '../../src/agent/command.js';
import { AGENT_RULES } from '../../src/api/core/route-table.js';
import { packageRoot } from '../../src/base/io/package-root.js';
import { readAgentSurface } from './agent-surface.js';
import { listMetrics, listOptions, listRoutes, replaceTable, UNDESCRIBED } from './tables.js';

/** @returns What is left to do, in one sentence each. */
async function update(isCheck: boolean): Promise<string[]> {
  const surface = await readAgentSurface();
  const tables: Readonly<Record<string, (page: string) => string[][]>> = {
    'docs/reference/options.md': () => listOptions(addAgentFlags(new Command()).options),
    'docs/reference/metrics.md': () => listMetrics(surface),
    'docs/reference/api.md': (page) => listRoutes(surface, page),
  };
  const served = new Set(surface.routes.map(({ method, path }) => `${method} ${path}`));
  const stale = Object.keys(AGENT_RULES).filter((name) => !served.has(name));
  if (stale.length > 0) return [`the table of roles has rows without a route: ${stale.join(', ')}`];
  return Object.entries(tables).flatMap(([name, list]) => {
    const path = join(packageRoot(), name);
    const before = readFileSync(path, 'utf8');
    const after = replaceTable(before, list(before));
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
