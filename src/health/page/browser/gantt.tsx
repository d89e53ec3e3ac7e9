// biome-ignore-all lint/suspicious/noArrayIndexKey: rows and spans are identified by their position
import { printable } from '../../../base/printable.ts';
import { ticksOf } from '../core/lanes.ts';
import { formatNumber, type Gantt, type GanttRow, textOf } from '../core/page.ts';

const INTERVALS_MAX = 7;

const percentOf = (value: number, end: number) => `${(100 * value) / end}%`;

export function GanttView({ end, rows }: Gantt) {
  return (
    <div class="gantt">
      <div class="row">
        <span />
        <span />
        <span class="track muted">
          {ticksOf(end, INTERVALS_MAX).map((tick) => (
            <small key={tick} style={{ left: percentOf(tick, end) }}>
              {formatNumber(tick)}
            </small>
          ))}
        </span>
      </div>
      {rows.map((row, i) => (
        <RowView key={i} {...row} end={end} />
      ))}
    </div>
  );
}

function RowView({ tag, label, result, tone, spans, lines, end }: GanttRow & { end: number }) {
  const cells = (
    <>
      <span>
        <span class="muted">{printable(tag)}</span> {printable(label)}
      </span>
      <span class={typeof result === 'string' ? undefined : result.tone}>
        {printable(textOf(result))}
      </span>
      <span class={`track ${tone}`}>
        {spans.map(({ from, to }, i) => (
          <i
            key={i}
            style={{ left: percentOf(from, end), width: percentOf(to - from, end) }}
            title={`${formatNumber(from)} to ${formatNumber(to)}`}
          />
        ))}
      </span>
    </>
  );
  if (lines.length === 0) return <div class="row">{cells}</div>;
  return (
    <details open={tone === 'bad'}>
      <summary class="row">{cells}</summary>
      <pre>{lines.map(printable).join('\n')}</pre>
    </details>
  );
}
