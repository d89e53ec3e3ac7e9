import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { cpus, release, totalmem } from 'node:os';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { ratioCell } from '../../src/bench/cli/compare.ts';
import { type Block, type Page, pageHtml } from '../../src/health/page/index.ts';
import { progress } from '../../test/support/command-line.ts';
import { type Panel, plotSvg } from './plot.ts';
import { type Figure, figureOf, formatPairedRatio, type PairedRatios } from './statistics.ts';

export interface Machine {
  readonly processor: string;
  readonly cores: number;
  readonly memoryGiB: number;
  readonly kernel: string;
}

export function machineInfo(): Machine {
  return {
    processor: cpus()[0]?.model ?? 'unknown',
    cores: cpus().length,
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    kernel: release(),
  };
}

/** Versions of Node and of the measured commit. */
export function ownVersions(): { readonly node: string; readonly commit: string } {
  const git = spawnSync('git', ['rev-parse', '--short', 'HEAD'], {
    cwd: packageRoot(),
    encoding: 'utf8',
  });
  return { node: process.version, commit: git.status === 0 ? git.stdout.trim() : 'unknown' };
}

/** For benchmarks that run containers. */
export const versionsWithDocker = () => ({
  ...ownVersions(),
  docker: versionOf('dockerd', '--version'),
});

/** The version that a program prints. */
export function versionOf(command: string, ...args: string[]): string {
  const { stdout, stderr, error } = spawnSync(command, args, { encoding: 'utf8' });
  if (error !== undefined) return 'missing';
  return /\d+\.\d+[.\d]*/.exec(`${stdout}${stderr}`)?.[0] ?? 'unknown';
}

export const describe = (machine: Machine, versions: Readonly<Record<string, string>>): string =>
  [
    `${machine.processor}, ${machine.cores} cores, kernel ${machine.kernel}`,
    ...Object.entries(versions).map(([name, version]) => `${name} ${version}`),
  ].join(', ');

export function formatNumber(value: number): string {
  if (value >= 10_000) return `${(value / 1000).toFixed(1)}k`;
  return value >= 100 ? value.toFixed(0) : value.toFixed(2);
}

export function formatFigure(figure: Figure | undefined): string {
  if (figure === undefined) return '–';
  const { median, min, max } = figure;
  return `${formatNumber(median)} (${formatNumber(min)}–${formatNumber(max)})`;
}

/** Puts Shoal's ratio to a peer into words, in which a rate and a time read the same way. */
export const formatRatio = (ratio: number | undefined, better: 'higher' | 'lower') =>
  ratio === undefined ? '' : ratioCell(ratio, 1, better).text;

export function printTable(rows: readonly (readonly string[])[]): void {
  const widths = (rows[0] ?? []).map((_, i) => Math.max(...rows.map((row) => row[i]?.length ?? 0)));
  for (const row of rows) {
    const cells = row.map((cell, i) => cell.padEnd(widths[i] ?? 0));
    process.stdout.write(`${cells.join('  ').trimEnd()}\n`);
  }
}

interface Measured {
  readonly name: string;
  readonly title: string;
}

/** Metrics of one path, by name. */
export type Figures<Round> = Readonly<Partial<Record<keyof Round, Figure>>>;

/**
 * Measures every path once per round, in turn, so that a slow minute of the machine affects all of them. Every
 * second round goes backwards, so that no path always runs before its peer.
 *
 * @param label Printed with each step.
 */
export async function measureRounds<Path extends Measured, Round extends object>(
  paths: readonly Path[],
  rounds: number,
  signal: AbortSignal,
  label: string,
  measure: (path: Path) => Promise<Round>,
): Promise<ReadonlyMap<string, Figures<Round>>> {
  const samples = new Map<string, Round[]>(paths.map(({ name }) => [name, []]));
  for (let round = 1; round <= rounds; round++)
    for (const path of round % 2 === 1 ? paths : paths.toReversed()) {
      if (signal.aborted) break;
      progress(`${label}round ${round} of ${rounds}, ${path.title}`);
      samples.get(path.name)?.push(await measure(path));
    }
  return new Map([...samples].map(([name, all]) => [name, figuresOf(all)]));
}

export function figuresOf<Round extends object>(rounds: readonly Round[]): Figures<Round> {
  const metrics = Object.keys(rounds[0] ?? {}) as (keyof Round)[];
  return Object.fromEntries(
    metrics.map((metric) => [metric, figureOf(rounds.map((one) => one[metric] as number))]),
  ) as Figures<Round>;
}

/** A row for each metric that some path has, and a column for each path. */
export function printFigures<Round>(
  paths: readonly Measured[],
  units: Readonly<Record<keyof Round & string, string>>,
  figures: ReadonlyMap<string, Figures<Round>>,
): void {
  const metrics = (Object.keys(units) as (keyof Round & string)[]).filter((metric) =>
    paths.some(({ name }) => figures.get(name)?.[metric] !== undefined),
  );
  printTable([
    ['median (min–max)', ...paths.map(({ title }) => title)],
    ...metrics.map((metric) => [
      `${metric} [${units[metric]}]`,
      ...paths.map(({ name }) => formatFigure(figures.get(name)?.[metric])),
    ]),
  ]);
}

/** Prints a row for each ratio. @param pairs By names such as `native / kernel`. */
export function printRatios(pairs: Readonly<Record<string, PairedRatios>>): void {
  const rows = Object.entries(pairs).flatMap(([pair, ratios]) =>
    Object.entries(ratios).map(([metric, ratio]) => [pair, metric, formatPairedRatio(ratio)]),
  );
  if (rows.length > 0) printTable([['ratio', '', 'median (95 % interval)'], ...rows]);
}

/** The same as bars: a panel for each metric. */
export function panelsOf<Round>(
  paths: readonly Measured[],
  units: Readonly<Record<keyof Round & string, string>>,
  figures: ReadonlyMap<string, Figures<Round>>,
): readonly Panel[] {
  return (Object.keys(units) as (keyof Round & string)[]).map((metric) => ({
    title: metric,
    unit: units[metric],
    bars: paths.map(({ name }) => ({ name, figure: figures.get(name)?.[metric] })),
  }));
}

function pageOf(title: string, all: readonly Panel[]): Page {
  const panels = all.filter(({ bars }) => bars.some(({ figure }) => figure !== undefined));
  const names = [...new Set(panels.flatMap(({ bars }) => bars.map(({ name }) => name)))];
  const charts = panels.map(
    (panel): Block => ({
      ...panel,
      kind: 'bars',
      bars: panel.bars.flatMap(({ name, figure }) =>
        figure
          ? { name, value: figure.median, samples: figure.samples.filter(Number.isFinite) }
          : [],
      ),
    }),
  );
  const rows = panels.map(({ title, unit, bars }) => [
    title,
    unit,
    ...names.map((name) => formatFigure(bars.find((bar) => bar.name === name)?.figure)),
  ]);
  return {
    title,
    subtitle: 'Bars are medians; each mark is one round.',
    blocks: [...charts, { kind: 'table', header: ['median (min–max)', 'unit', ...names], rows }],
  };
}

/** Writes the files that `--json`, `--html` and `--svg` name. */
export function writeReport(
  files: Readonly<Partial<Record<'json' | 'html' | 'svg', string | undefined>>>,
  report: object,
  title: string,
  panels: readonly Panel[],
): void {
  if (files.json !== undefined) writeFileSync(files.json, `${JSON.stringify(report, null, 1)}\n`);
  if (files.html !== undefined) writeFileSync(files.html, pageHtml(pageOf(title, panels)));
  if (files.svg !== undefined) writeFileSync(files.svg, plotSvg(title, panels, formatNumber));
}
