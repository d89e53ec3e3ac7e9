import { DEFAULT_SEGMENT_LIMITS, type FloodKind } from '../../dataplane/overlay/index.ts';
import {
  MULTICAST_MBIT_DEFAULT,
  MULTICAST_OPTION,
  parseMulticastMbit,
} from '../../model/multicast-limit.ts';
import type { DetectedProblem } from '../../model/problem-codes.ts';
import { createProblem, formatProblem } from '../../model/problem-texts.ts';
import type { NetworkObject } from '../../model/swarm-model.ts';
import type { Log } from '../host/log.ts';

/** A warning stays this long after the last report. The packet thread reports once a minute while it drops. */
const SHOWN_MS = 10 * 60_000;

/** Warnings about networks whose broadcasts and multicasts this node has recently dropped. */
export class FloodWarnings {
  readonly #log: Log;
  /** The key is the network id. */
  readonly #recent = new Map<
    string,
    { readonly problem: DetectedProblem; readonly atMs: number }
  >();

  constructor(log: Log) {
    this.#log = log;
  }

  add({ id, spec }: NetworkObject, kind: FloodKind): void {
    const mbit = parseMulticastMbit(spec.driverOptions[MULTICAST_OPTION]) ?? MULTICAST_MBIT_DEFAULT;
    const network = spec.name;
    const perSecond = DEFAULT_SEGMENT_LIMITS.floodPerSecond;
    const problem =
      kind === 'datagrams'
        ? createProblem('multicast_limit/datagrams', { network, mbit })
        : createProblem('multicast_limit/frames', { network, perSecond });
    this.#expire();
    if (!this.#recent.has(id))
      this.#log.warn({ network, problem: formatProblem(problem) }, 'multicast limit exceeded');
    this.#recent.set(id, { problem, atMs: performance.now() });
  }

  problems(): DetectedProblem[] {
    this.#expire();
    return Array.from(this.#recent.values(), ({ problem }) => problem);
  }

  #expire(): void {
    for (const [id, { atMs }] of this.#recent)
      if (performance.now() - atMs > SHOWN_MS) this.#recent.delete(id);
  }
}
