import { parentPort, workerData } from 'node:worker_threads';
import { assert } from '../../base/assert.ts';
import { errorMessage } from '../../base/error.ts';
import { surviveDescriptorShortage } from '../../base/io/descriptor-shortage.ts';
import { nowMs } from '../../base/io/driver.ts';
import { finishThreadStart } from '../../base/io/memory-settings.ts';
import { recheck, setSourceChooser } from '../../base/io/peer-sockets.ts';
import { SharedJson } from '../../base/io/shared-json.ts';
import type { PeerSource } from '../../base/peer-path.ts';
import type { RoundTrip } from '../core/probe.ts';
import type { MemberId } from '../wire/update.ts';
import {
  type SwimCommand,
  type SwimEvent,
  SwimNode,
  type SwimNodeConfig,
  type SwimNodeStats,
} from './swim-node.ts';

/** Messages to the worker. */
export type ToSwimWorker =
  | SwimCommand
  | { readonly kind: 'datagram'; readonly datagram: Uint8Array }
  /** The results of the main thread's source chooser, by member address. */
  | { readonly kind: 'sources'; readonly sources: ReadonlyMap<string, PeerSource> }
  /** See `SwimNode.steersExcept`. */
  | { readonly kind: 'steer'; readonly except: ReadonlySet<string> | undefined }
  | { readonly kind: 'leave'; readonly isRestart: boolean };

/** Messages from the worker. The first one is `opened` or `failed`. */
export type FromSwimWorker =
  | {
      readonly kind: 'opened';
      readonly stats: SwimNodeStats;
      readonly statsMemory: SharedArrayBuffer;
    }
  | { readonly kind: 'failed'; readonly code: unknown; readonly text: string }
  | SwimEvent
  | { readonly kind: 'left' };

/** Statistics are written when the thread is awake anyway; the timer is for a member without traffic. */
const STATS_INTERVAL_MS = { min: 900, quiet: 4_500, max: 6_000 };
const STATS_BYTES_MAX = 16_384;
/** After this many intervals without a change of members, reports are rarer. Only every other one has round trips then. */
const QUIET_INTERVALS = 10;

/** Latest round trips that are not sent yet. */
const roundTrips = new Map<MemberId, RoundTrip>();

const port = parentPort;
assert(port !== null, 'runs as the entry point of a worker');
surviveDescriptorShortage();
const post = (message: FromSwimWorker): void => port.postMessage(message);

async function run(): Promise<void> {
  let intervals = 0;
  let reportFromMs = Number.POSITIVE_INFINITY;
  const shell = await SwimNode.open(workerData as SwimNodeConfig, (event) => {
    if (event.kind === 'changes') {
      intervals = 0;
      reportFromMs = Math.min(reportFromMs, nowMs() + STATS_INTERVAL_MS.min);
    }
    if (event.kind === 'roundTrips')
      for (const one of event.roundTrips) roundTrips.set(one.member, one);
    else if (event.kind !== 'step') post(event);
    else if (nowMs() >= reportFromMs) report();
  });
  const statsMemory = new SharedArrayBuffer(STATS_BYTES_MAX);
  const stats = new SharedJson<SwimNodeStats>(statsMemory);
  post({ kind: 'opened', stats: shell.stats(), statsMemory });

  let timer: NodeJS.Timeout | undefined;
  report();

  function report(): void {
    intervals += 1;
    const isQuiet = intervals > QUIET_INTERVALS;
    reportFromMs = nowMs() + STATS_INTERVAL_MS[isQuiet ? 'quiet' : 'min'];
    clearTimeout(timer);
    timer = setTimeout(report, STATS_INTERVAL_MS.max);
    stats.write(shell.stats());
    if (isQuiet && intervals % 2 !== 0) return;
    if (roundTrips.size > 0) post({ kind: 'roundTrips', roundTrips: [...roundTrips.values()] });
    roundTrips.clear();
  }

  port?.on('message', (message: ToSwimWorker) => {
    switch (message.kind) {
      case 'datagram':
        return shell.receive(Buffer.from(message.datagram));
      case 'sources':
        setSourceChooser((address) => message.sources.get(address));
        return recheck();
      case 'steer':
        shell.steersExcept = message.except;
        return;
      case 'leave':
        return void shell.leave(message.isRestart).then(() => post({ kind: 'left' }));
      default:
        return shell.input(message);
    }
  });
}

finishThreadStart();
run().catch((error: unknown) => {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  post({ kind: 'failed', code, text: errorMessage(error) });
});
