/** A client that runs only during its rounds. Its packets and connections are those that its namespace counts. */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { attempt } from '../../src/base/attempt.ts';
import { compileLoad } from '../../test/support/compile.ts';
import { type Running, startIn } from '../../test/support/run.ts';
import type { Lane } from './kinds.ts';

/** The modes of `tcp-load`, and the counters of /proc/net/snmp whose sum is the number of units. */
const LOADS = {
  packet: { mode: 'keep', counters: ['InSegs', 'OutSegs'] },
  flow: { mode: 'connect', counters: ['ActiveOpens'] },
} as const;
export type Unit = keyof typeof LOADS;
export const UNITS = Object.keys(LOADS) as Unit[];

export class PausedClient {
  readonly #running: Running;
  readonly #counters: readonly string[];

  /** It has one connection at a time, so no batch of packets depends on the scheduler. */
  constructor(lane: Lane, unit: Unit, cpu: string, lifetimeMs: number) {
    const { mode, counters } = LOADS[unit];
    const load = [compileLoad('tcp-load'), mode, lane.address, lane.port, lifetimeMs / 1000, 1];
    this.#counters = counters;
    this.#running = startIn(
      lane.client ?? '',
      lifetimeMs,
      'taskset',
      '-c',
      cpu,
      ...load.map(String),
    );
    this.#running.done.catch(() => undefined);
  }

  /** Lets the client run until `action` ends. */
  async during<Result>(action: () => Promise<Result>): Promise<Result> {
    const { child, done } = this.#running;
    if ((child.exitCode ?? child.signalCode) !== null) await done;
    child.kill('SIGCONT');
    try {
      return await action();
    } finally {
      child.kill('SIGSTOP');
      // The last request is still on its way.
      await delay(1);
    }
  }

  countUnits(): number {
    const file = `/proc/${this.#running.child.pid}/net/snmp`;
    // If the client has ended, its next round says why.
    const text = attempt(() => readFileSync(file, 'utf8')) ?? '';
    const [names = [], values = []] = text
      .split('\n')
      .filter((line) => line.startsWith('Tcp:'))
      .map((line) => line.split(' '));
    return this.#counters.reduce((sum, name) => sum + Number(values[names.indexOf(name)]), 0);
  }

  close(): void {
    this.#running.child.kill('SIGKILL');
  }
}
