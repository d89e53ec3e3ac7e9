import { groupBy } from '../../base/collections.ts';
import { printable } from '../../base/printable.ts';
import { medianOf } from '../../base/quantile.ts';
import { formatTable } from '../../cli/output.ts';
import {
  type Block,
  type Cell,
  formatNumber,
  type Page,
  type Table,
  type Text,
  type Tone,
  textOf,
} from '../../health/page/index.ts';
import { BENCHES, betterOf, type Metric } from '../core/metrics.ts';
import { type Distribution, QUANTILES } from '../wire/protocol.ts';
import { adviseOnBaseline } from './advice.ts';
import { changedSettings, comparisonBlocks, ratioCell } from './compare.ts';
import { concludeMesh } from './conclusion.ts';
import { evidenceTables } from './evidence.ts';
import type { ExpectationVerdict } from './expect.ts';
import { conditionTables, settlingPlots } from './explain.ts';
import { formatQuantity, scaleOf } from './quantities.ts';
import {
  type Figures,
  listRows,
  percentOf,
  type Result,
  type ResultRow,
  resultLabel,
  rowsByLabel,
} from './result.ts';

type ScaledMetric = Metric & ReturnType<typeof scaleOf>;

type Format = (metric: ScaledMetric, value: number | undefined) => string;

const inOwnUnit: Format = ({ unit }, value) => formatQuantity(value, unit);
const inSharedUnit: Format = (metric, value) => formatQuantity(value, metric.unit, metric);

/** Columns beside the metrics, by their header. */
type Columns = Readonly<Record<string, (figures: Figures) => string | undefined>>;

const TRIAL_COLUMNS: Columns = {
  TCP: ({ tcp }) => tcp?.congestionControl,
  settled: ({ settling }) =>
    settling && (settling.isSteady ? `${(settling.tookMs / 1000).toFixed(1)} s` : 'no'),
};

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
  readonly #metrics: readonly ScaledMetric[];
  readonly #detailMetrics: readonly ScaledMetric[];
  readonly #againstEarlier: readonly (Text | Table)[];
  /** The measured path, then the baseline if there is one. */
  readonly #paths: readonly Path[];
  /** `#paths`, and then that of the earlier run if there is one. */
  readonly #allPaths: readonly Path[];

  constructor(result: Result, verdicts: readonly ExpectationVerdict[], earlier?: Result) {
    const { metrics, paths = ['now'] } = BENCHES[result.bench];
    this.#result = result;
    this.#earlier = earlier;
    this.#verdicts = verdicts;
    const scaled = metrics.flatMap((metric) => {
      const values = result.rows.map(
        (row) => row.values[metric.name] ?? row.baseline?.values[metric.name],
      );
      const typical = medianOf(values);
      return typical === undefined ? [] : { ...metric, ...scaleOf(metric.unit, typical) };
    });
    this.#metrics = scaled.filter(({ isDetail }) => !isDetail);
    this.#detailMetrics = scaled.filter(({ isDetail }) => isDetail);
    this.#againstEarlier = earlier ? comparisonBlocks(result, earlier) : [];
    this.#paths = paths.map((name, i) => ({ name, of: (row) => (i === 0 ? row : row.baseline) }));
    const earlierRows = rowsByLabel(earlier?.rows ?? []);
    const before: Path = { name: 'earlier', of: (row) => earlierRows.get(resultLabel(row)) };
    this.#allPaths = earlier ? [...this.#paths, before] : this.#paths;
  }

  text(): string {
    return [
      ...this.#againstEarlier.map(formatBlock),
      printable(this.#conditions()),
      ...[...this.#figures('row'), ...conditionTables(this.#result.rows), this.#summary()].map(
        formatBlock,
      ),
      // Scripts may count the tables above, so later additions follow them.
      ...evidenceTables(this.#result.rows).map(formatBlock),
      this.notices()
        .map(({ text }) => printable(text))
        .join('\n'),
    ]
      .join('\n\n')
      .trimEnd();
  }

  /** One screen for `bench mesh`, however many pairs it has. */
  brief(): string {
    const conclusion = concludeMesh(this.#result.rows, (name, value) => {
      const metric = this.#metrics.find((one) => one.name === name);
      return metric ? inSharedUnit(metric, value) : '–';
    });
    const paragraph = (lines: readonly string[]) => lines.map(printable).join('\n');
    return [
      ...this.headlines().map(formatBlock),
      paragraph(conclusion),
      formatBlock(this.#summary(inSharedUnit)),
      paragraph([
        ...this.notices().map(({ text }) => text),
        this.#conditions(),
        'Add --details for each pair and node.',
      ]),
    ].join('\n\n');
  }

  page(): Page {
    const { bench, startedAt, version, rows } = this.#result;
    const conditions = [...conditionTables(rows), ...evidenceTables(rows)];
    const heading = (text: string): Block => ({ kind: 'heading', text });
    return {
      title: `shoal bench ${bench}`,
      subtitle: `${startedAt}, version ${version}. ${this.#conditions()}`,
      blocks: [
        ...this.headlines(),
        ...this.notices().map((notice): Block => ({ kind: 'text', ...notice })),
        ...this.#againstEarlier.filter(({ kind }) => kind === 'table'),
        this.#summary(),
        ...(conditions.length > 0 ? [heading('Conditions'), ...conditions] : []),
        heading(bench === 'mesh' ? 'Overlay between each pair' : 'Each node'),
        ...(bench === 'mesh' ? this.#heatMaps() : this.#bars()),
        heading('Distributions'),
        ...this.#distributions(),
        ...settlingPlots(rows),
        heading('All figures'),
        ...this.#figures('header'),
      ],
    };
  }

  /** The main findings of the comparison with the earlier run. */
  headlines(): Text[] {
    return this.#againstEarlier.filter((block) => block.kind === 'text');
  }

  /** Verdicts, problems and notes. */
  notices() {
    const { bench, rows, notes, stoppedBy, settings } = this.#result;
    const notices: { text: string; tone: Tone }[] = [];
    const add = (tone: Tone, text: string) => notices.push({ tone, text });
    if (stoppedBy !== undefined) add('bad', `Incomplete: ${stoppedBy}`);
    const labelsOf = (some: readonly ResultRow[]) => listRows(some.map(resultLabel));
    for (const [problem, same] of groupBy(rows, (row) => row.problem))
      if (problem !== undefined) add('bad', `Not measured: ${labelsOf(same)}: ${problem}`);
    const explain = (row: ResultRow) =>
      row.baseline?.problem &&
      `${row.baseline.problem}. ${adviseOnBaseline(bench, row, settings['port'])}`;
    for (const [text, same] of groupBy(rows, explain))
      if (text) add('warning', `No ${this.#paths[1]?.name} figures for ${labelsOf(same)}: ${text}`);
    for (const note of notes) add('warning', note);
    const changed = changedSettings(settings, this.#earlier?.settings ?? settings);
    if (changed.length > 0)
      add('warning', `The earlier run had other settings: ${changed.join(', ')}.`);
    for (const { condition, failures } of this.#verdicts)
      if (failures.length === 0) add('good', `Passed: ${condition}`);
      else add('bad', `Failed: ${condition}: ${listRows(failures)}`);
    return notices;
  }

  #conditions(): string {
    const { settings, drivers, tookMs } = this.#result;
    const names = [...new Set(Object.values(drivers))].join(' and ');
    const earlier = this.#earlier ? ` Compared with ${this.#earlier.startedAt}.` : '';
    return `Took ${Math.round(tookMs / 1000)} s: ${describeSettings(settings)}${names && `, ${names} driver`}.${earlier}`;
  }

  #summary(format = inOwnUnit): Table {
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
          ...[own[0], medianOf(own), own.at(-1)].map((value) => format(metric, value)),
          ...others.flatMap((path) => this.#comparison(metric, path, format)),
        ];
      }),
    };
  }

  /**
   * Returns the median of another path, and its ratio to the measured one. Both count only rows that have both figures, so
   * that unlike nodes are never compared.
   */
  #comparison(metric: ScaledMetric, path: Path, format: Format): Cell[] {
    const { name } = metric;
    const measured = this.#result.rows.filter(({ values }) => values[name] !== undefined);
    const pairs = measured.filter((row) => path.of(row)?.values[name] !== undefined);
    const medianOn = (rows: readonly ResultRow[]) =>
      medianOf(rows.map((row) => path.of(row)?.values[name]));
    const own = medianOf(pairs.map(({ values }) => values[name]));
    const other = medianOn(pairs);
    if (own === undefined || other === undefined)
      return [format(metric, medianOn(this.#result.rows)), '–'];
    const ratio = ratioCell(own, other, betterOf(metric));
    const part =
      pairs.length < measured.length ? ` in ${pairs.length} of ${measured.length} rows` : '';
    return [format(metric, other), { ...ratio, text: ratio.text + part }];
  }

  /** The detail metrics have their own table, so that the first one keeps its columns and fits a terminal. */
  #figures(unitsIn: 'header' | 'row'): Table[] {
    const main = this.#table(this.#metrics, {}, unitsIn);
    if (this.#detailMetrics.length === 0) return [main];
    return [main, this.#table(this.#detailMetrics, TRIAL_COLUMNS, unitsIn)];
  }

  #table(metrics: readonly ScaledMetric[], columns: Columns, unitsIn: 'header' | 'row'): Table {
    const paths = this.#allPaths;
    const ifSeveral = (text: string) => (paths.length > 1 ? [text] : []);
    const isPairs = this.#paths.length > 1;
    const header = [
      isPairs ? 'from → to' : 'node',
      ...ifSeveral(isPairs ? 'path' : 'run'),
      ...metrics.map(({ name, label }) => (unitsIn === 'header' ? `${name} [${label}]` : name)),
      ...Object.keys(columns),
    ];
    const units = ['', ...ifSeveral(''), ...metrics.map(({ label }) => label)];
    const rows = this.#result.rows.flatMap((row) =>
      paths.map((path, i) => {
        const figures = path.of(row);
        const values = metrics.map(({ name, factor }) => {
          const value = figures?.values[name];
          return value === undefined ? '–' : formatNumber(value / factor);
        });
        const others = Object.values(columns).map((cellOf) => (figures && cellOf(figures)) ?? '–');
        const cells = [...ifSeveral(path.name), ...values, ...others];
        return i === 0
          ? [resultLabel(row), ...cells]
          : ['', ...cells.map((text): Cell => ({ text, tone: 'muted' }))];
      }),
    );
    return { kind: 'table', header, rows: unitsIn === 'row' ? [units, ...rows] : rows };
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
    return Array.from(new Set(rows.flatMap(({ latencies }) => Object.keys(latencies))), (load) => {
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

function formatBlock(block: Text | Table): string {
  if (block.kind === 'table')
    return formatTable(
      block.header.map((name) => name.toUpperCase()),
      block.rows.map((row) => row.map(textOf)),
    );
  const details = block.details?.map(([label, value]) => `  ${label}: ${textOf(value)}`) ?? [];
  return [block.text, ...details].map(printable).join('\n');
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
