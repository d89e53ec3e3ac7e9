/** Turns stored reports into the tables of docs/benchmarks.md and the terminal summary. */

import { OTHER } from '../support/other-build.ts';
import { describe } from '../support/report.ts';
import { type Figure, pairRatio } from '../support/statistics.ts';
import { type PartName, type Report, readFigure } from './parts.ts';
import { PEER_TITLES, type Row, TABLES } from './tables.ts';

export type Reports = Partial<Record<PartName, Report>>;

const NONE = '–';
const VERSIONED = ['node', 'wireguard-go', 'etcd', 'flowtables'];

const formatValue = (value?: number) =>
  value?.toLocaleString('en-US', { maximumSignificantDigits: 3 }) ?? NONE;

function formatRatio(ours?: Figure, theirs?: Figure): string {
  const ratio = pairRatio(ours, theirs);
  if (ratio === undefined) return NONE;
  const interval = ratio.interval?.map((end) => end.toFixed(2)).join('–') ?? 'too few rounds';
  return `${ratio.median.toFixed(2)} (${interval})`;
}

function evaluate([title, { part, section, path }, metric, peer]: Row, reports: Reports) {
  const read = (name: string) => readFigure(reports[part], section, name, metric);
  const [ours, theirs, other] = [read(path), peer && read(peer), read(OTHER + path)];
  const comparison = peer
    ? [PEER_TITLES[peer], formatValue(theirs?.median), formatRatio(ours, theirs)]
    : [ours ? `${formatValue(ours.min)}–${formatValue(ours.max)}` : NONE];
  return {
    part,
    isMeasured: (peer ? pairRatio(ours, theirs) : ours) !== undefined,
    cells: [title, formatValue(ours?.median), ...comparison],
    otherCells: [formatValue(other?.median), formatRatio(ours, other)],
  };
}

const headerOf = (rows: readonly Row[]) =>
  rows[0]?.[3] ? ['', 'Shoal', 'peer', "peer's result", 'ratio'] : ['', 'Shoal', 'range'];

/** Returns the cells of each table for the terminal. Only these have the ratios to the other build. */
export function summarize(reports: Reports): string[][][] {
  return Object.values(TABLES).map((rows) => [
    [...headerOf(rows), 'other build', 'ratio'],
    ...rows.map((row) => evaluate(row, reports)).map((one) => [...one.cells, ...one.otherCells]),
  ]);
}

function captionOf(rows: readonly Row[], reports: Reports): string {
  const parts = [...new Set(rows.map(([, { part }]) => part))];
  const facts = Object.assign(
    {},
    ...parts.flatMap((part) => [reports[part]?.machine, reports[part]?.versions]),
  );
  const versions = VERSIONED.flatMap((name) => (facts[name] ? [[name, facts[name]]] : []));
  const machine = describe(facts, Object.fromEntries(versions)).replace(/[\\`*_[\]<>|&]/g, '\\$&');
  return `\`npm run bench -- headline --parts ${parts.join(',')}\` on ${machine}.`;
}

/**
 * Replaces each table whose rows were all measured, and leaves the rest of the page alone.
 *
 * @returns The new page, and the parts that lack a result.
 * @throws If the reports come from different machines, or the page lacks a marker.
 */
export function updatePage(page: string, reports: Reports): { page: string; missing: PartName[] } {
  const machines = new Set(Object.values(reports).map(({ machine }) => describe(machine, {})));
  if (machines.size > 1)
    throw new Error(
      `the results are from different machines (${[...machines].join('; ')}): run all parts again`,
    );
  const missing = new Set<PartName>();
  let text = page;
  for (const [name, rows] of Object.entries(TABLES)) {
    const [open, close] = [`<!-- generated: ${name} -->`, `<!-- end: ${name} -->`];
    const [start, end] = [text.indexOf(open), text.indexOf(close)];
    if (start < 0 || end < start)
      throw new Error(`the page lacks the markers ${open} and ${close}: restore them`);
    const results = rows.map((row) => evaluate(row, reports));
    const unmeasured = results.filter(({ isMeasured }) => !isMeasured);
    for (const { part } of unmeasured) missing.add(part);
    if (unmeasured.length > 0) continue;
    const header = headerOf(rows);
    const table = [header, header.map(() => '---'), ...results.map(({ cells }) => cells)]
      .map((cells) => `| ${cells.join(' | ')} |`)
      .join('\n');
    text = [text.slice(0, start) + open, table, captionOf(rows, reports), text.slice(end)].join(
      '\n\n',
    );
  }
  return { page: text, missing: [...missing] };
}
