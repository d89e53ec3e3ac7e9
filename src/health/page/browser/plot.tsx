import { useLayoutEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import { printable } from '../../../base/printable.ts';
import { placeBandLabels } from '../core/band-labels.ts';
import { formatNumber, type Plot } from '../core/page.ts';

const HEIGHT_PX = 240;
/** Timelines come in sets of four or more. */
const TIMELINE_HEIGHT_PX = 170;
const BAND_LABELS_PX = 17;
/** From Okabe and Ito's palette for colour-blind readers; visible on light and dark. */
const COLOURS = ['#2b8fd0', '#e69f00', '#009e73', '#cc79a7', '#d55e00', '#8a94a0'];

/** A colour of the style sheet, read at each drawing because the theme may change. */
const themed = (name: string) => () => getComputedStyle(document.body).getPropertyValue(name);
const formatTick = (value: number | null) => (value === null ? '' : formatNumber(value));

const heightOf = ({ isTime }: Plot) => (isTime ? TIMELINE_HEIGHT_PX : HEIGHT_PX);

function formatClock(seconds: number, hasSeconds = true): string {
  const timeStyle = hasSeconds ? 'medium' : 'short';
  return new Date(seconds * 1000).toLocaleTimeString('en-GB', { timeStyle });
}

/** Without a cursor, the legend of a timeline has the latest values, and other legends have only the names. */
function legendValue(plot: Plot, format: (value: number) => string): uPlot.Series.Value {
  return ({ data }, value, series, index) => {
    if (index === null && !plot.isTime) return '';
    const shown = index === null ? data[series]?.[data[0].length - 1] : value;
    return shown == null ? '–' : format(shown);
  };
}

function drawBands(chart: uPlot, bands: Plot['bands'] = []): void {
  const { ctx, bbox } = chart;
  const px = uPlot.pxRatio;
  const right = bbox.left + bbox.width;
  const at = (x: number) => Math.min(Math.max(chart.valToPos(x, 'x', true), bbox.left), right);
  const { min = null, max = null } = chart.scales['x'] ?? {};
  if (min === null || max === null) return;
  const visible = bands.filter(({ from, to }) => to >= min && from <= max);
  ctx.save();
  // One path, so that overlapping bands do not add up to an opaque colour.
  ctx.beginPath();
  for (const { from, to } of visible) ctx.rect(at(from), bbox.top, at(to) - at(from), bbox.height);
  ctx.fillStyle = '#d55e0028';
  ctx.fill();
  ctx.fillStyle = '#d55e0090';
  for (const { from } of visible) ctx.fillRect(at(from), bbox.top, px, bbox.height);

  // The labels go into the padding above the plot area, where no curve can be.
  ctx.font = `${11 * px}px system-ui`;
  ctx.textAlign = 'left';
  ctx.textBaseline = 'bottom';
  ctx.fillStyle = themed('--text')();
  const labels = visible.map(({ from, label }) => ({ left: at(from), text: printable(label) }));
  const widthOf = (text: string) => ctx.measureText(text).width + 6 * px;
  for (const { left, text } of placeBandLabels(labels, widthOf, ctx.canvas.width))
    ctx.fillText(text, left, bbox.top - 2 * px);
  ctx.restore();
}

function optionsOf(plot: Plot, width: number): uPlot.Options {
  const hasLabels = typeof plot.x[0] === 'string';
  const formatX = (x: number | null) =>
    hasLabels ? printable(String(plot.x[x ?? -1] ?? '')) : formatTick(x);
  const formatY = (y: number) => `${formatNumber(y)} ${printable(plot.unit)}`;
  const lines = { stroke: themed('--line'), width: 1 };
  const axis = { stroke: themed('--muted'), grid: lines, ticks: lines };
  const label = printable(plot.xLabel);
  return {
    width,
    height: heightOf(plot),
    padding: [plot.bands?.length ? BAND_LABELS_PX : null, null, null, null],
    scales: {
      x: { time: plot.isTime === true },
      y: plot.isLogarithmic
        ? { distr: 3 }
        : { range: (_, _min, max) => [0, 1.08 * (plot.yMax || max || 1)] },
    },
    axes: [
      plot.isTime
        ? {
            ...axis,
            size: 30,
            space: 80,
            values: (_, ticks, _axis, _space, step) => ticks.map((x) => formatClock(x, step < 60)),
          }
        : {
            ...axis,
            label,
            size: 30,
            values: (_, ticks) => ticks.map(formatX),
            ...(hasLabels && { incrs: [1, 2, 5, 10, 100], space: 36 }),
          },
      { ...axis, size: 60, values: (_, ticks) => ticks.map(formatTick) },
    ],
    series: [
      { label, class: 'x', value: legendValue(plot, plot.isTime ? formatClock : formatX) },
      ...plot.series.map(
        ({ name }, i): uPlot.Series => ({
          label: printable(name),
          stroke: COLOURS[i % COLOURS.length]!,
          width: 2,
          dash: i < COLOURS.length ? [] : [6, 4],
          value: legendValue(plot, formatY),
          ...(plot.isTime && { points: { show: false } }),
        }),
      ),
    ],
    hooks: { drawAxes: [(chart) => drawBands(chart, plot.bands)] },
  };
}

function dataOf({ x, series, isLogarithmic }: Plot): uPlot.AlignedData {
  return [
    x.map((value, i) => (typeof value === 'string' ? i : value)),
    ...series.map(({ values }) => values.map((y) => (isLogarithmic && (y ?? 0) <= 0 ? null : y))),
  ];
}

export function PlotView({ plot }: { plot: Plot }) {
  const box = useRef<HTMLDivElement>(null);
  const current = useRef<uPlot>(null);
  // New values keep the chart, with its cursor and hidden series.
  const shape = JSON.stringify([plot.title, plot.unit, plot.series.map(({ name }) => name)]);
  useLayoutEffect(() => {
    const parent = box.current!;
    const chart = new uPlot(optionsOf(plot, parent.clientWidth), dataOf(plot), parent);
    current.current = chart;
    const redraw = () => chart.setSize({ width: parent.clientWidth, height: heightOf(plot) });
    const resizes = new ResizeObserver(() => requestAnimationFrame(redraw));
    resizes.observe(parent);
    const theme = matchMedia('(prefers-color-scheme: dark)');
    theme.addEventListener('change', redraw);
    return () => {
      theme.removeEventListener('change', redraw);
      resizes.disconnect();
      chart.destroy();
    };
  }, [shape]);
  useLayoutEffect(() => current.current?.setData(dataOf(plot)), [plot]);
  return <div ref={box} class="plot" role="img" aria-label={`Plot of ${printable(plot.title)}`} />;
}
