/** The evidence behind a verdict as plain text, for the terminal and for JUnit. */

import { printable } from '../../../base/printable.js';
import { formatTable } from '../../../cli/output.js';
import { type Table, textOf } from '../../page/index.js';
import { anomalyTable } from './anomalies.js';
import {
  CONTROL_PLANE_NOTE,
  describeAudit,
  describeLimits,
  faultTable,
  lostWriteTable,
  operationTable,
  ROWS_MAX,
} from './findings.js';
import type { ScenarioOutcome } from './outcome.js';

function tableText({ header, rows }: Table): string[] {
  if (rows.length === 0) return [];
  const text = formatTable(
    header.map((title) => title.toUpperCase()),
    rows.slice(0, ROWS_MAX).map((row) => row.map(textOf)),
  );
  return [rows.length > ROWS_MAX ? `${text}\n(--json has all rows)` : text];
}

/** Returns paragraphs that are safe to print. */
export function describeEvidence(outcome: ScenarioOutcome): string[] {
  const { scenario, recording, writesTo, warnings } = outcome;
  const assertsWrites = [scenario, ...scenario.steps].some(({ expect }) =>
    expect.some(({ metric }) => metric.startsWith('writes.')),
  );
  return [
    ...tableText(faultTable(recording)),
    ...tableText(operationTable(recording)),
    ...describeLimits(recording),
    ...describeAudit(recording).map(printable),
    ...tableText(lostWriteTable(recording)),
    ...tableText(anomalyTable(recording)),
    ...(assertsWrites && writesTo === 'control-plane' ? [CONTROL_PLANE_NOTE] : []),
    ...warnings.map((text) => `warning: ${printable(text)}`),
  ];
}
