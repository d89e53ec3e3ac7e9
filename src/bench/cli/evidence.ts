/** Presents the evidence behind the likely limit of `bench mesh`. */
import { formatNumber, type Table } from '../../health/page/index.ts';
import { demandOf } from '../core/limit.ts';
import type { FlowEvidence, ThreadUse } from '../wire/conditions.ts';
import { formatQuantity } from './quantities.ts';
import { type ResultRow, resultLabel } from './result.ts';

const percent = (value: number) => `${Math.round(value)} %`;

/** An idle data process or a little softirq time would only lengthen the summary. */
const NOTABLE_PERCENT = 10;

function describeThread(use: ThreadUse): string {
  const { runPercent, waitPercent, throttledPercent, quotaPercent } = use;
  const quota =
    quotaPercent === undefined ? '' : ` by a quota of ${formatQuantity(quotaPercent, '%')}`;
  const throttled =
    throttledPercent >= 1 ? `, was throttled ${percent(throttledPercent)}${quota}` : '';
  return `ran ${percent(runPercent)}, waited for a CPU ${percent(waitPercent)}${throttled}`;
}

function describeEnd({ load, dataProcess, softirqPercent, drops }: FlowEvidence['sender']): string {
  return [
    `load ${describeThread(load)}`,
    dataProcess &&
      demandOf(dataProcess) >= NOTABLE_PERCENT &&
      `data process ${describeThread(dataProcess)}`,
    softirqPercent >= NOTABLE_PERCENT && `softirqs ${percent(softirqPercent)} of a core`,
    drops > 0 && `dropped ${formatNumber(drops)} packets`,
  ]
    .filter(Boolean)
    .join('; ');
}

/** Returns one line for the socket and one for each node, or says why there are none. */
export function describeEvidence({ from, to, values, baseline, evidence }: ResultRow): string[] {
  if (evidence === undefined) return ['none: both nodes need a kernel with CONFIG_SCHED_INFO'];
  const { tcp1, retrans } = baseline?.values ?? {};
  const underlay =
    retrans === undefined
      ? ''
      : ` (underlay: ${percent(retrans)} at ${formatQuantity(tcp1, 'bit/s')})`;
  return [
    `${percent(values['retrans'] ?? 0)} retransmitted${underlay}`,
    `socket empty ${percent(evidence.emptyPercent)} of the time, receive window full ${percent(evidence.windowPercent)}`,
    `${from}: ${describeEnd(evidence.sender)}`,
    `${to}: ${describeEnd(evidence.receiver)}`,
  ];
}

/** Returns no table unless a pair has evidence. */
export function evidenceTables(rows: readonly ResultRow[]): Table[] {
  if (!rows.some(({ evidence }) => evidence !== undefined)) return [];
  const lines = rows
    .filter(({ values }) => values['tcp1'] !== undefined)
    .flatMap((row) =>
      describeEvidence(row).map((text, i) => [i === 0 ? resultLabel(row) : '', text]),
    );
  return [{ kind: 'table', header: ['direction', 'evidence for the likely limit'], rows: lines }];
}
