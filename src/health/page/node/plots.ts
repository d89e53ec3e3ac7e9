/** Turns a node's timeline into plots. */

import type { DatedTimeline, PageTimeline } from '../core/history.ts';
import type { Block } from '../index.ts';
import { scaleFor } from './blocks.ts';

const PLOTTED_PORTS_MAX = 6;
const BIT_RATE_UNITS = { step: 1000, names: ['bit/s', 'kbit/s', 'Mbit/s', 'Gbit/s', 'Tbit/s'] };

type Series = PageTimeline['series'];

const peakOf = ({ values }: Series[number]) => Math.max(0, ...values.map(Number));

function plot(timeline: DatedTimeline, title: string, unit: string, series: Series): Block[] {
  const x = timeline.agesMs.map((ageMs) => (timeline.atMs - ageMs) / 1000);
  if (x.length < 2 || series.length === 0) return [];
  return [{ kind: 'plot', title, unit, xLabel: 'time', isTime: true, x, series }];
}

/** @param labels The legend's text for each wanted series. */
function pick(
  { series }: PageTimeline,
  labels: Readonly<Record<string, string>>,
  factor = 1,
): Series {
  return Object.entries(labels).flatMap(([wanted, label]) => {
    const values = series.find(({ name }) => name === wanted)?.values;
    return values ? { name: label, values: values.map((value) => value && value * factor) } : [];
  });
}

/** Plots processor, memory, traffic and paths. */
export function nodePlots(timeline: DatedTimeline): Block[] {
  const traffic = { rxBytes: 'received', txBytes: 'sent' };
  const peak = Math.max(0, ...pick(timeline, traffic, 8).map(peakOf));
  const { divisor, unit } = scaleFor(peak, BIT_RATE_UNITS);
  const use = pick(timeline, { processor: 'processor', memory: 'memory' });
  const loss = pick(timeline, { loss: 'worst path' }, 100);
  return [
    ...plot(timeline, 'Processor and memory', '%', use),
    ...plot(timeline, 'Overlay traffic', unit, pick(timeline, traffic, 8 / divisor)),
    ...plot(timeline, 'Lost probes', '%', loss),
    ...plot(timeline, 'Round trip', 'ms', pick(timeline, { rttMs: 'slowest path' })),
  ];
}

/** Plots the new and the failed flows of the busiest ports. @param service If absent, all services count. */
export function portPlots(timeline: DatedTimeline, node: string, service?: string): Block[] {
  const seriesOf = (wanted: string) =>
    timeline.series.flatMap(({ name, values }) => {
      const [kind, port, owner] = name.split(' ');
      const isWanted = kind === wanted && (service ?? owner) === owner;
      return isWanted ? { name: `${port} ${owner}`, values } : [];
    });
  const busiest = seriesOf('flows')
    .sort((a, b) => peakOf(b) - peakOf(a))
    .slice(0, PLOTTED_PORTS_MAX)
    .map(({ name }) => name)
    .sort();
  // A port has the same place in both plots, and so the same colour.
  const shown = (all: Series) =>
    busiest.flatMap((one) => all.find(({ name }) => name === one) ?? []);
  return [
    ...plot(timeline, `New flows on ${node}`, '/s', shown(seriesOf('flows'))),
    ...plot(timeline, `Failed flows on ${node}`, '/s', shown(seriesOf('failures'))),
  ];
}
