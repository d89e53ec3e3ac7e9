import { setTimeout as delay } from 'node:timers/promises';
import type { TestLab } from '../../test/e2e/support/lab.ts';
import { launch } from '../../test/e2e/support/process.ts';
import { until } from '../../test/support/until.ts';

const INTERVAL_MS = 20;
const REQUEST_MS_MAX = 1000;

/** An open-loop client: a request that hangs does not delay the next. It prints the time and result of each. */
const CLIENT = `setInterval(() => {
  const options = { agent: false, signal: AbortSignal.timeout(${REQUEST_MS_MAX}) };
  http.get(process.argv[1], options, (response) => {
    response.on('error', () => {}).resume();
    console.log(Date.now(), response.statusCode);
  }).on('error', () => console.log(Date.now(), 0));
}, ${INTERVAL_MS})`;

export interface Observation {
  readonly seconds: number;
  /** The longest time between two successful responses. */
  readonly outageSeconds: number;
  readonly failedCount: number;
}

/** Times `update`, while a client on the node requests a port at the node's address. */
export async function observeUpdate(
  lab: TestLab,
  node: string,
  port: number,
  update: () => Promise<void>,
): Promise<Observation> {
  const url = `http://${lab.address(node)}:${port}/etc/passwd`;
  const argv = lab.lab.commandIn(node, [process.execPath, '-e', CLIENT, url]);
  const client = launch(argv, { env: { NODE_OPTIONS: '' } });
  const readTimesMs = (status: number, fromMs: number) =>
    [...client.output().matchAll(/^(\d+) (\d+)\n/gm)].flatMap(([, atMs, result]) =>
      Number(result) === status && Number(atMs) >= fromMs ? Number(atMs) : [],
    );
  const untilServed = (fromMs: number) =>
    until(`port ${port} responds`, 60_000, () => readTimesMs(200, fromMs).at(-1));
  try {
    const servedMs = await untilServed(0);
    const startMs = Date.now();
    await update();
    const endMs = Date.now();
    await untilServed(endMs);
    await delay(REQUEST_MS_MAX);
    const timesMs = readTimesMs(200, servedMs);
    const gapMs = timesMs.reduce((max, ms, at) => Math.max(max, ms - (timesMs[at - 1] ?? ms)), 0);
    return {
      seconds: (endMs - startMs) / 1000,
      outageSeconds: gapMs / 1000,
      failedCount: readTimesMs(0, startMs).length,
    };
  } finally {
    await client.stop('SIGKILL');
  }
}
