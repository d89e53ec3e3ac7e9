import type { Worker } from 'node:worker_threads';
import { portHolder } from '../../base/io/port-holder.ts';
import { SharedJson } from '../../base/io/shared-json.ts';
import { startThread } from '../../base/io/start-thread.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { SwimEvent, SwimNodeConfig, SwimNodeStats } from './swim-node.ts';
import type { FromSwimWorker, ToSwimWorker } from './swim-worker.ts';

/** Limit for starting the worker, which loads only a few small modules. */
const WORKER_START_MS_MAX = 30_000;

/** SWIM in a worker thread: a busy main thread cannot delay probes and acks. */
export class Swim {
  readonly #worker: Worker;
  readonly #sharedStats: SharedJson<SwimNodeStats>;
  #stats: SwimNodeStats;
  #hasLeft: (() => void) | undefined;
  #isClosed = false;

  /** @throws SwarmError SWARM_PORT_TAKEN, SWARM_BAD_ADDRESS */
  static async open(config: SwimNodeConfig, onEvent: (event: SwimEvent) => void): Promise<Swim> {
    const resourceLimits = { maxYoungGenerationSizeMb: 3 };
    const worker = startThread('swim-worker', { workerData: config, resourceLimits });
    let timer: NodeJS.Timeout | undefined;
    try {
      return await new Promise((resolve, reject) => {
        const late =
          'the gossip thread did not start in time: check whether the host is overloaded';
        timer = setTimeout(() => reject(new Error(late)), WORKER_START_MS_MAX);
        worker.once('error', reject);
        worker.once('message', (message: FromSwimWorker) => {
          if (message.kind === 'opened') resolve(new Swim(worker, onEvent, message));
          else reject(startError(message, config));
        });
      });
    } catch (error) {
      // A late thread would take the port, and answer probes for a node that has not joined.
      await worker.removeAllListeners('message').terminate();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  private constructor(
    worker: Worker,
    onEvent: (event: SwimEvent) => void,
    { stats, statsMemory }: Extract<FromSwimWorker, { kind: 'opened' }>,
  ) {
    this.#worker = worker;
    this.#stats = stats;
    this.#sharedStats = new SharedJson(statsMemory);
    worker.on('message', (message: SwimEvent | { readonly kind: 'left' }) => {
      if (this.#isClosed) return;
      if (message.kind === 'left') this.#hasLeft?.();
      else onEvent(message);
    });
    // An exception in the worker is a bug: it ends the process, as in the main thread.
    worker.on('error', (error) => {
      throw error;
    });
  }

  input(message: ToSwimWorker): void {
    if (!this.#isClosed) this.#worker.postMessage(message);
  }

  /** The counts are about one second old, and up to six while the members do not change. */
  stats(): SwimNodeStats {
    this.#stats = this.#sharedStats.read() ?? this.#stats;
    return this.#stats;
  }

  leave(isRestart: boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#hasLeft = resolve;
      this.input({ kind: 'leave', isRestart });
    });
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#worker.terminate();
  }
}

function startError(message: FromSwimWorker, { port, bindAddress }: SwimNodeConfig): Error {
  if (message.kind !== 'failed') return new Error(`gossip worker sent ${message.kind} first`);
  if (message.code === 'EADDRINUSE') {
    const by = portHolder('udp', port);
    const text = `UDP port ${port} for gossip is in use by ${by}: stop it or choose another port`;
    return new SwarmError({ code: 'SWARM_PORT_TAKEN', port, protocol: 'udp', by }, text);
  }
  if (message.code === 'EADDRNOTAVAIL') {
    const text = `cannot listen on ${bindAddress}: this host has no such address`;
    return new SwarmError({ code: 'SWARM_BAD_ADDRESS', kind: 'listen' }, text);
  }
  return Object.assign(new Error(message.text), { code: message.code });
}
