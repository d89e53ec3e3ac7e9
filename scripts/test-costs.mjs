// The cost of each test file. Runs append their measurements to an ignored file, and `npm run test:costs [-- FILE]`
// promotes them to the committed table, which determines the tiers and the order of the queue.
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { root } from './setup.mjs';

const COMMITTED = join(root, 'test/costs.tsv');
const MEASURED = join(root, '.tap/costs.tsv');
const HEADER = '# file\twall seconds\tCPU seconds\tsource (update with `npm run test:costs`)\n';
const ROW = /^([^\t]+)\t(\d+(?:\.\d+)?)\t(\d+(?:\.\d+)?)\t(measured|estimate)$/;
/** Appended to a simulation's name in the row for its run with fewer seeds. */
export const SAMPLE_SUFFIX = '#sample';

/**
 * @typedef {{ wallSeconds: number, cpuSeconds: number }} Cost
 * @typedef {Map<string, Cost & { source: string }>} CostTable
 */

/**
 * A file's last row wins.
 *
 * @returns {CostTable}
 */
export function readCosts(path = COMMITTED) {
  /** @type {CostTable} */
  const costs = new Map();
  for (const [index, line] of readFileSync(path, 'utf8').split('\n').entries()) {
    if (line === '' || line.startsWith('#')) continue;
    const [, name, wall, cpu, source = ''] = ROW.exec(line) ?? [];
    if (name === undefined)
      throw new Error(
        `${path}:${index + 1}: expected a file, wall seconds, CPU seconds and 'measured' or 'estimate', separated by tabs`,
      );
    costs.set(name, { wallSeconds: Number(wall), cpuSeconds: Number(cpu), source });
  }
  return costs;
}

/** @param {string} name @param {Cost} cost @param {string} source */
const formatRow = (name, { wallSeconds, cpuSeconds }, source) =>
  `${name}\t${wallSeconds.toFixed(1)}\t${cpuSeconds.toFixed(1)}\t${source}\n`;

/** @param {string} name @param {Cost} cost */
export function recordCost(name, cost, path = MEASURED) {
  mkdirSync(dirname(path), { recursive: true });
  appendFileSync(path, formatRow(name, cost, 'measured'));
}

/**
 * Merges measurements into the table, and drops the rows of deleted files.
 *
 * @returns {CostTable} The new table.
 */
export function promoteCosts(from = MEASURED, to = COMMITTED) {
  if (!existsSync(from)) throw new Error(`${from} does not exist: run the tests first`);
  const rows = [...new Map([...readCosts(to), ...readCosts(from)])]
    .filter(([name]) => existsSync(join(root, name.replace(SAMPLE_SUFFIX, ''))))
    .sort(([a], [b]) => (a < b ? -1 : 1));
  writeFileSync(
    to,
    HEADER + rows.map(([name, cost]) => formatRow(name, cost, cost.source)).join(''),
  );
  return new Map(rows);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  try {
    const [from = MEASURED, extra] = process.argv.slice(2);
    if (extra !== undefined) throw new Error(`unexpected argument '${extra}'`);
    const costs = promoteCosts(resolve(process.env['INIT_CWD'] ?? '.', from));
    const estimates = [...costs.values()].filter(({ source }) => source === 'estimate').length;
    console.log(`test/costs.tsv: ${costs.size - estimates} measured, ${estimates} estimated`);
  } catch (error) {
    console.error(`${/** @type {Error} */ (error).message}\nusage: npm run test:costs -- [FILE]`);
    process.exitCode = 2;
  }
}
