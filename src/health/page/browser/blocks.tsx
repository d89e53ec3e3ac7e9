// biome-ignore-all lint/suspicious/noArrayIndexKey: blocks, rows and cells are identified by their position
import { useEffect } from 'preact/hooks';
import { printable } from '../../../base/printable.ts';
import {
  type Bars,
  type Block,
  type Cell,
  type Fact,
  formatNumber,
  type HeatMap,
  type Page,
  type Table,
  type Text,
  textOf,
} from '../core/page.ts';
import { GanttView } from './gantt.tsx';
import { GraphView } from './graph.tsx';
import { LanesView } from './lanes.tsx';
import { MapView } from './map.tsx';
import { PlotView } from './plot.tsx';

/** Longer cells may wrap. */
const SHORT_CELL_CHARS = 28;

export function PageView({ page }: { page: Page }) {
  const title = printable(page.title);
  useEffect(() => {
    document.title = `${title} · Shoal`;
  }, [title]);
  return (
    <main>
      <hgroup>
        <h1>{title}</h1>
        {page.subtitle && <p class="muted">{printable(page.subtitle)}</p>}
      </hgroup>
      {page.blocks.map((block, i) => (
        <BlockView key={i} block={block} />
      ))}
    </main>
  );
}

function BlockView({ block }: { block: Block }) {
  switch (block.kind) {
    case 'heading':
      return <h2>{printable(block.text)}</h2>;
    case 'text':
      return <TextView {...block} />;
    case 'facts':
      return <FactsView facts={block.facts} style="tiles" />;
    case 'table':
      return <TableView {...block} />;
    default:
      return (
        <figure class={isWide(block) ? 'wide' : undefined}>
          <figcaption>
            {printable(block.title)} <span class="muted">{printable(block.unit)}</span>
          </figcaption>
          {block.kind === 'heat-map' && <HeatMapView {...block} />}
          {block.kind === 'bars' && <BarsView {...block} />}
          {block.kind === 'plot' && <PlotView plot={block} />}
          {block.kind === 'map' && <MapView {...block} />}
          {block.kind === 'graph' && <GraphView {...block} />}
          {block.kind === 'gantt' && <GanttView {...block} />}
          {block.kind === 'lanes' && <LanesView {...block} />}
          {block.kind === 'log' && <pre>{block.lines.map(printable).join('\n')}</pre>}
        </figure>
      );
  }
}

function isWide(block: Block): boolean {
  if (block.kind === 'heat-map') return block.names.length > 8;
  return block.kind === 'plot' ? block.isWide === true : block.kind !== 'bars';
}

function TextView({ text, tone, details }: Text) {
  if (details === undefined) return <p class={tone && `notice ${tone}`}>{printable(text)}</p>;
  return (
    <section class={`notice ${tone}`}>
      <h3>{printable(text)}</h3>
      <FactsView facts={details} style="details" />
    </section>
  );
}

function FactsView({ facts, style }: { facts: readonly Fact[]; style: 'tiles' | 'details' }) {
  return (
    <dl class={style}>
      {facts.map(([label, value], i) => (
        <div key={i}>
          <dt>{printable(label)}</dt>
          <dd>
            <CellView cell={value} />
          </dd>
        </div>
      ))}
    </dl>
  );
}

function CellView({ cell }: { cell: Cell }) {
  const text = printable(textOf(cell));
  if (typeof cell === 'string') return <span>{text}</span>;
  if (cell.view !== undefined) return <a href={`#${cell.view}`}>{text}</a>;
  return <span class={cell.tone}>{text}</span>;
}

function TableView({ title, header, rows, empty = 'None.' }: Table) {
  if (rows.length === 0) return <p class="muted">{printable(empty)}</p>;
  const labels = header.map(printable);
  const classOf = ({ length }: string) =>
    length === 0 ? 'blank' : length > SHORT_CELL_CHARS ? 'long' : undefined;
  return (
    <div class="list">
      {title && <h3>{printable(title)}</h3>}
      <table>
        <thead>
          <tr>
            {labels.map((label, i) => (
              <th key={i} scope="col">
                {label}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, i) => (
            <tr key={i}>
              {row.map((cell, column) => (
                <td key={column} data-label={labels[column]} class={classOf(textOf(cell))}>
                  <CellView cell={cell} />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** The colour shows the distance from the best value on a scale from zero, so that an even mesh looks even. */
function HeatMapView({ names, values, better }: HeatMap) {
  const all = values.flat().filter((value) => value !== null);
  const max = all.reduce((a, b) => Math.max(a, b), 0);
  const best = better === 'higher' ? max : all.reduce((a, b) => Math.min(a, b), max);
  const heatOf = (value: number) => `${(100 * Math.abs(value - best)) / (max || 1)}%`;
  return (
    <div class="heat-map">
      <table>
        <thead>
          <tr>
            <th>from ↓ to →</th>
            {names.map((name, i) => (
              <th key={i} scope="col">
                {printable(name)}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {names.map((name, from) => (
            <tr key={from}>
              <th scope="row">{printable(name)}</th>
              {values[from]?.map((value, to) =>
                value === null ? (
                  <td key={to}>{from === to ? '' : '–'}</td>
                ) : (
                  <td key={to} class="heat" style={{ '--heat': heatOf(value) }}>
                    {formatNumber(value)}
                  </td>
                ),
              )}
            </tr>
          ))}
        </tbody>
      </table>
      <p class="scale muted">
        best <i /> {better === 'higher' ? 'lower' : 'higher'}
      </p>
    </div>
  );
}

function BarsView({ bars }: Bars) {
  const max = Math.max(...bars.flatMap(({ value, samples = [] }) => [value, ...samples]));
  const shareOf = (value: number) => `${(100 * Math.max(value, 0)) / (max || 1)}%`;
  return (
    <table class="bars">
      <tbody>
        {bars.map(({ name, value, samples, isReference }, i) => (
          <tr key={i}>
            <th scope="row">{printable(name)}</th>
            <td class="bar">
              <div
                class={isReference ? 'reference' : undefined}
                style={{ width: shareOf(value) }}
              />
              {samples?.map((sample, j) => (
                <i key={j} style={{ left: shareOf(sample) }} title={formatNumber(sample)} />
              ))}
            </td>
            <td>{formatNumber(value)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
