import type { RequestOverview } from '../wire/overview.js';

interface RequestColumn {
  readonly title: string;
  cell(requests: RequestOverview): { readonly text: string; readonly tone?: 'bad' };
}

/** A request that has stalled is not in the counts yet, and is shown as one without an answer. */
function shareColumn(title: string, key: keyof RequestOverview['counts']): RequestColumn {
  const cell = ({ counts, stalled }: RequestOverview) => {
    const count = counts[key] + (key === 'unanswered' ? stalled : 0);
    const percent = (100 * count) / Object.values(counts).reduce((a, b) => a + b, stalled);
    if (count === 0) return { text: '0' };
    const text = percent < 1 ? '<1%' : `${Math.round(percent)}%`;
    return key === '5xx' || key === 'unanswered' ? ({ text, tone: 'bad' } as const) : { text };
  };
  return { title, cell };
}

const round = (value: number) => value.toFixed(value > 0 && value < 9.95 ? 1 : 0);

function formatLatency(ms: number | undefined): string {
  if (ms === undefined) return '-';
  return ms < 999.5 ? `${round(ms)}ms` : `${round(ms / 1000)}s`;
}

/** `shoal top` and the page show a service's requests in these columns. */
export const REQUEST_COLUMNS: readonly RequestColumn[] = [
  { title: 'Req/s', cell: ({ perSecond }) => ({ text: round(perSecond) }) },
  ...(['2xx', '3xx', '4xx', '5xx'] as const).map((key) => shareColumn(key, key)),
  shareColumn('No answer', 'unanswered'),
  { title: 'p50', cell: ({ p50Ms }) => ({ text: formatLatency(p50Ms) }) },
  { title: 'p99', cell: ({ p99Ms }) => ({ text: formatLatency(p99Ms) }) },
];
