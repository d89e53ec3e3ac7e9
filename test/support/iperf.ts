import type { Test } from 'tap';
import { launch, must } from '../e2e/support/process.ts';
import { isBenchmark, recordFigure } from './figures.ts';
import type { FigureName } from './targets.ts';
import type { Route } from './transfer.ts';
import { until } from './until.ts';

interface IperfResult {
  readonly megabitsPerSecond: number;
  readonly lostPercent: number;
}

/** iperf3 rarely ends a run without having sent anything. */
const EMPTY_RUNS_MAX = 2;

/** Runs iperf3 between two namespaces. `flags` are the client's. */
export async function iperf(route: Route, ...flags: readonly string[]): Promise<IperfResult> {
  for (let run = 1; ; run++) {
    const result = await runIperf(route, flags);
    if (result.megabitsPerSecond > 0 || run === EMPTY_RUNS_MAX) return result;
  }
}

/** Under the benchmark only: records the TCP rate in each direction, or with `-u` the UDP loss. */
export async function recordIperf(
  t: Test,
  name: FigureName,
  route: Route,
  ...flags: readonly string[]
): Promise<void> {
  if (!isBenchmark) return;
  for (const direction of [[], ['-R']]) {
    const result = await iperf(route, '-t', '1', ...flags, ...direction);
    recordFigure(t, name, flags.includes('-u') ? result.lostPercent : result.megabitsPerSecond);
  }
}

async function runIperf(
  { client, server, address }: Route,
  flags: readonly string[],
): Promise<IperfResult> {
  const iperfIn = (netns: string) => ['nsenter', `--net=/run/netns/${netns}`, '--', 'iperf3'];
  const serving = launch([...iperfIn(server), '-s', '-1', '--forceflush']);
  try {
    await until(() => serving.output().includes('Server listening'));
    const { end, error } = JSON.parse(
      await must([...iperfIn(client), '-J', '-c', address, ...flags]),
    ) as {
      error?: string;
      end: {
        sum?: { bits_per_second: number; lost_percent: number };
        sum_received?: { bits_per_second: number };
      };
    };
    if (error !== undefined) throw new Error(`iperf3: ${error}`);
    return {
      megabitsPerSecond: ((end.sum_received ?? end.sum)?.bits_per_second ?? 0) / 1e6,
      lostPercent: end.sum?.lost_percent ?? Number.NaN,
    };
  } finally {
    await serving.stop('SIGKILL');
  }
}
