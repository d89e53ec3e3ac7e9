import { groupBy } from '../../../base/collections.js';
import { listSome } from '../../../base/list-some.js';
import { printable } from '../../../base/printable.js';
import { medianOf } from '../../../base/quantile.js';
import { formatTable } from '../../../cli/output.js';
import {
  type Block,
  type Cell,
  formatNumber,
  type Page,
  type Table,
  type Tone,
  textOf,
} from '../../page/index.js';
import { BENCHES, betterOf, type Metric } from '../core/metrics.js';
import { type Distribution, QUANTILES } from '../wire/protocol.js';
import type { ExpectationVerdict } from './expect.js';
import { formatQuantity, scaleOf } from './quantities.js';
import { type Figures, percentOf, type Result, type ResultRow, resultLabel } from './result.js';

const LISTED_MAX = 6;

const listOf = (items: readonly string[]) => listSome(items, LISTED_MAX);

/** A path of all rows: the measured one, its baseline, or that of the earlier run. */
interface Path {
  readonly name: string;
  of(row: ResultRow): Figures | undefined;
}

/** Renders a benchmark result as text or as a page with plots. */
export class Report {
  readonly #result: Result;
  readonly #earlier: Result | undefined;
  readonly #verdicts: readonly ExpectationVerdict[];
  readonly #metrics: readonly (Metric & ReturnType<typeof scaleOf>)[];
  /** The measured path, then the baseline if there is one. */
  readonly #paths: readonly Path[];
  /** `#paths`, and then that of the earlier run if there is one. */
  readonly #allPaths: readonly Path[];

  constructor(result: Result, verdicts: readonly ExpectationVerdict[], earlier?: Result) {
    const { metrics, paths = ['now'] } = BENCHES[result.bench];
    this.#result = result;
    this.#earlier = earlier;
    this.#verdicts = verdicts;
    this.#metrics = metrics.flatMap((metric) => {
      const values = result.rows.map(
        (row) => row.values[metric.name] ?? row.baseline?.values[metric.name],
      );
      const typical = medianOf(values);
      return typical === undefined ? [] : { ...metric, ...scaleOf(metric.unit, typical) };
    });
    this.#paths = paths.map((name, i) => ({ name, of: (row) => (i === 0 ? row : row.baseline) }));
    const earlierRows = new Map(earlier?.rows.map((row) => [resultLabel(row), row]));
    const before: Path = { name: 'earlier', of: (row) => earlierRows.get(resultLabel(row)) };
    this.#allPaths = earlier ? [...this.#paths, before] : this.#paths;
  }

  text(): string {
    const format = ({ header, rows }: Table) =>
      formatTable(
        header.map((name) => name.toUpperCase()),
        rows.map((row) => row.map(textOf)),
      );
    const details = this.#details(false);
    const units = details.header.map(
      (name) => this.#metrics.find((metric) => metric.name === name)?.label ?? '',
    );
    return [
      printable(this.#conditions()),
      format({ ...details, rows: [units, ...details.rows] }),
      format(this.#summary()),
      this.notices()
        .map(({ text }) => printable(text))
        .join('\n'),
    ]
      .join('\n\n')
      .trimEnd();
  }

  page(): Page {
    const { bench, startedAt, version } = this.#result;
    const heading = (text: string): Block => ({ kind: 'heading', text });
    return {
      title: `shoal bench ${bench}`,
      subtitle: `${startedAt}, version ${version}. ${this.#conditions()}`,
      blocks: [
        ...this.notices().map((notice): Block => ({ kind: 'text', ...notice })),
        this.#summary(),
        heading(bench === 'mesh' ? 'Overlay between each pair' : 'Each node'),
        ...(bench === 'mesh' ? this.#heatMaps() : this.#bars()),
        heading('Distributions'),
        ...this.#distributions(),
        heading('All figures'),
        this.#details(true),
      ],
    };
  }

  /** Verdicts, problems and notes. */
  notices() {
    const { rows, notes, stoppedBy, settings } = this.#result;
    const notices: { text: string; tone: Tone }[] = [];
    const add = (tone: Tone, text: string) => notices.push({ tone, text });
    if (stoppedBy !== undefined) add('bad', `Incomplete: ${stoppedBy}`);
    for (const [i, path] of this.#paths.entries()) {
      for (const [problem, same] of groupBy(rows, (row) => path.of(row)?.problem)) {
        if (problem === undefined) continue;
        const what = `${listOf(same.map(resultLabel))}: ${problem}`;
        const need = `They need TCP and UDP port ${settings['port']} (--port) open between the nodes.`;
        if (i === 0) add('bad', `Not measured: ${what}`);
        else add('warning', `No ${path.name} figures for ${what}. ${need}`);
      }
    }
    for (const note of notes) add('warning', note);
    const before = this.#earlier?.settings ?? settings;
    const compared = ['durationMs', 'bitsPerSecond', 'parallel', 'network'] as const;
    if (compared.some((key) => before[key] !== settings[key]))
      add('warning', `The earlier run had other settings: ${describeSettings(before)}.`);
    for (const { condition, failures } of this.#verdicts)
      if (failures.length === 0) add('good', `Passed: ${condition}`);
      else add('bad', `Failed: ${condition}: ${listOf(failures)}`);
    return notices;
  }

  #conditions(): string {
    const { settings, drivers, tookMs } = this.#result;
    const names = [...new Set(Object.values(drivers))].join(' and ');
    const earlier = this.#earlier ? ` Compared with ${this.#earlier.startedAt}.` : '';
    return `Took ${Math.round(tookMs / 1000)} s: ${describeSettings(settings)}${names && `, ${names} driver`}.${earlier}`;
  }

  #summary(): Table {
    const others = this.#allPaths.slice(1);
    const comparisons = others.flatMap(({ name }) => [name, `against ${name}`]);
    return {
      kind: 'table',
      header: ['metric', 'worst', 'median', 'best', ...comparisons],
      rows: this.#metrics.map((metric) => {
        const own = this.#result.rows.flatMap(({ values }) => values[metric.name] ?? []);
        own.sort((a, b) => (betterOf(metric) === 'higher' ? a - b : b - a));
        return [
          metric.title,
          ...[own[0], medianOf(own), own.at(-1)].map((value) => formatQuantity(value, metric.unit)),
          ...others.flatMap((path) => this.#comparison(metric, path)),
        ];
      }),
    };
  }

  /**
   * Returns the median of another path, and its ratio to the measured one. Both count only rows that have both figures, so
   * that unlike nodes are never compared.
   */
  #comparison(metric: Metric, path: Path): Cell[] {
    const { name, unit } = metric;
    const measured = this.#result.rows.filter(({ values }) => values[name] !== undefined);
    const pairs = measured.filter((row) => path.of(row)?.values[name] !== undefined);
    const medianOn = (rows: readonly ResultRow[]) =>
      medianOf(rows.map((row) => path.of(row)?.values[name]));
    const own = medianOf(pairs.map(({ values }) => values[name]));
    const other = medianOn(pairs);
    if (own === undefined || other === undefined)
      return [formatQuantity(medianOn(this.#result.rows), unit), '–'];
    const ratio = ratioCell(own, other, betterOf(metric));
    const part =
      pairs.length < measured.length ? ` in ${pairs.length} of ${measured.length} rows` : '';
    return [formatQuantity(other, unit), { ...ratio, text: ratio.text + part }];
  }

  #details(hasUnits: boolean): Table {
    const paths = this.#allPaths;
    const ifSeveral = (text: string) => (paths.length > 1 ? [text] : []);
    const isPairs = this.#paths.length > 1;
    return {
      kind: 'table',
      header: [
        isPairs ? 'from → to' : 'node',
        ...ifSeveral(isPairs ? 'path' : 'run'),
        ...this.#metrics.map(({ name, label }) => (hasUnits ? `${name} [${label}]` : name)),
      ],
      rows: this.#result.rows.flatMap((row) =>
        paths.map((path, i) => {
          const values = this.#metrics.map(({ name, factor }) => {
            const value = path.of(row)?.values[name];
            return value === undefined ? '–' : formatNumber(value / factor);
          });
          const cells = [...ifSeveral(path.name), ...values];
          return i === 0
            ? [resultLabel(row), ...cells]
            : ['', ...cells.map((text): Cell => ({ text, tone: 'muted' }))];
        }),
      ),
    };
  }

  #heatMaps(): Block[] {
    const { rows } = this.#result;
    const names = [...new Set(rows.map(({ from }) => from))];
    const grid = names.map((from) => {
      const own = rows.filter((row) => row.from === from);
      return names.map((to) => own.find((row) => row.to === to));
    });
    return this.#metrics.flatMap((metric) => {
      const { name, title, label, factor } = metric;
      const map = (unit: string, pick: (value: number, row: ResultRow) => number | undefined) => {
        const cell = (row: ResultRow | undefined) =>
          row?.values[name] === undefined ? null : (pick(row.values[name], row) ?? null);
        const values = grid.map((line) => line.map(cell));
        return { kind: 'heat-map', title, unit, names, better: betterOf(metric), values } as const;
      };
      const others = name === 'tcp1' ? this.#allPaths.slice(1) : [];
      return [
        map(label, (value) => value / factor),
        ...others.map((path) =>
          map(`% of ${path.name}`, (value, row) => percentOf(value, path.of(row)?.values[name])),
        ),
      ];
    });
  }

  #bars(): Block[] {
    const paths = this.#allPaths;
    return this.#metrics.map(({ name, title, label, factor }) => ({
      kind: 'bars',
      title,
      unit: label,
      bars: this.#result.rows.flatMap((row) =>
        paths.flatMap((path, i) => {
          const value = path.of(row)?.values[name];
          const caption = i === 0 ? (row.to ?? row.from) : path.name;
          if (value === undefined) return [];
          return { name: caption, value: value / factor, isReference: i > 0 };
        }),
      ),
    }));
  }

  /** Plots, for each load, the median of the rows at each quantile, and the row with the highest p99. */
  #distributions(): Block[] {
    const { rows } = this.#result;
    const x = Object.keys(QUANTILES) as (keyof Distribution)[];
    return [...new Set(rows.flatMap(({ latencies }) => Object.keys(latencies)))].map((load) => {
      const line = (name: string, all: readonly (Figures | undefined)[]) => ({
        name,
        values: x.map(
          (key) => medianOf(all.map((figures) => figures?.latencies[load]?.[key])) ?? null,
        ),
      });
      const p99Of = ({ latencies }: ResultRow) => latencies[load]?.p99 ?? 0;
      const worst = rows.reduce((a, b) => (p99Of(b) > p99Of(a) ? b : a));
      const series = [
        ...this.#allPaths.map(({ name, of }) => line(`${name}, median`, rows.map(of))),
        // The line of a single row would hide its own median.
        ...(rows.length > 1 ? [line(`worst: ${resultLabel(worst)}`, [worst])] : []),
      ];
      const axes = { unit: 'ms', xLabel: 'percentile', x };
      return { kind: 'plot', title: `Latency, ${load}`, ...axes, series, isLogarithmic: true };
    });
  }
}

function describeSettings(settings: Result['settings']): string {
  const { durationMs, bitsPerSecond, parallel, network } = settings;
  return [
    `trials of ${durationMs / 1000} s`,
    bitsPerSecond > 0 && `limited to ${formatQuantity(bitsPerSecond, 'bit/s')}`,
    parallel > 1 && `${parallel} pairs at once`,
    network && `network ${network}`,
  ]
    .filter(Boolean)
    .join(', ');
}

/** Runs differ by this factor without a cause, so a smaller one gets no colour. */
const NOISE_FACTOR = 1.1;

/** Says how `own` compares with `other`. The factor is never below 1, so a rate and a time read the same way. */
export function ratioCell(
  own: number,
  other: number,
  better: 'higher' | 'lower',
): { text: string; tone?: Tone } {
  const factor = Math.max(own, other) / Math.min(own, other);
  if (own === other || formatNumber(factor) === '1') return { text: 'same' };
  const isBetter = own > other === (better === 'higher');
  const word = isBetter ? 'better' : 'worse';
  const text = Number.isFinite(factor) ? `${formatNumber(factor)}× ${word}` : word;
  return factor < NOISE_FACTOR ? { text } : { text, tone: isBetter ? 'good' : 'bad' };
}
