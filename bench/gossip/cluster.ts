import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { addNetns, deleteNetns } from '../../test/support/netns.ts';
import { schedulerNanosOf } from '../../test/support/proc.ts';
import { run } from '../../test/support/run.ts';

/** A process for each of 200 members would need more memory than most machines have. */
const MEMBERS_PER_PROCESS = 25;
const START_MS_MAX = 300_000;
const JOIN_INTERVAL_MS = 100;
const DETECTION_MS_MAX = 90_000;
const MESSAGE_MS_MAX = 5000;

export const addressOf = (index: number) => `127.1.${Math.floor(index / 250)}.${(index % 250) + 1}`;

/**
 * Members on the loopback addresses of a network namespace. Their processes read `INDEX join` and `INDEX send KEY`, and
 * print `INDEX open`, `INDEX joined`, `INDEX received KEY` and `INDEX dead OTHER`. A line is timed when it is read here.
 */
export class Cluster {
  /** Times that a member declared a running one dead. */
  falseDeaths = 0;
  readonly #netns = `shb-gossip-${process.pid}`;
  readonly #signal: AbortSignal;
  readonly #processes: ChildProcess[] = [];
  /** The process of each running member. */
  readonly #running: ChildProcess[] = [];
  /** The keys are the event and then the member. */
  readonly #times = new Map<string, Map<number, number>>();
  #messages = 0;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** @param victims The last members have a process each, for `fail`. */
  async start(argv: readonly string[], total: number, victims: number): Promise<void> {
    addNetns(this.#netns);
    while (this.#running.length < total) {
      const others = total - victims - this.#running.length;
      this.#spawn(argv, Math.max(1, Math.min(MEMBERS_PER_PROCESS, others)), total);
    }
    await this.#require('open');
    for (const [index, { stdin }] of this.#running.entries()) {
      stdin?.write(`${index} join\n`);
      await this.#pause(JOIN_INTERVAL_MS);
    }
    await this.#require('joined');
  }

  /** Cost per member while nothing changes. Bytes include IP headers. */
  async rest(seconds: number): Promise<{ bytesPerSecond: number; cpuPercent: number }> {
    const pids = [...new Set(this.#running)].map(({ pid }) => pid ?? 0);
    const sent = () =>
      Number(/lo: *(\d+)/.exec(readFileSync(`/proc/${pids[0]}/net/dev`, 'utf8'))?.[1]);
    const [bytes, nanos] = [sent(), schedulerNanosOf(pids)];
    await this.#pause(seconds * 1000);
    const memberSeconds = seconds * this.#running.length;
    return {
      bytesPerSecond: (sent() - bytes) / memberSeconds,
      cpuPercent: (schedulerNanosOf(pids) - nanos) / 1e7 / memberSeconds,
    };
  }

  /** @returns Milliseconds until the last member has a message; NaN if one has missed it. */
  propagate(): Promise<number> {
    const key = this.#messages++;
    const sender = (key * 37) % this.#running.length;
    const startMs = performance.now();
    this.#running[sender]?.stdin?.write(`${sender} send ${key}\n`);
    return this.#allReport(`received ${key}`, MESSAGE_MS_MAX, startMs);
  }

  /**
   * Ends the last member. After `killed` its kernel refuses connections; after `lost` nothing answers.
   *
   * @returns Milliseconds until all others call it dead.
   */
  fail(how: 'killed' | 'lost'): Promise<number> {
    const child = this.#running.pop();
    const index = this.#running.length;
    this.#times.delete(`dead ${index}`);
    const startMs = performance.now();
    child?.kill(how === 'killed' ? 'SIGKILL' : 'SIGSTOP');
    const chain = `type filter hook input priority 0; ip daddr ${addressOf(index)} drop;`;
    if (how === 'lost')
      run('ip', 'netns', 'exec', this.#netns, 'nft', `table ip lost { chain in { ${chain} }; }`);
    return this.#allReport(`dead ${index}`, DETECTION_MS_MAX, startMs);
  }

  close(): void {
    for (const child of this.#processes) child.kill('SIGKILL');
    deleteNetns(this.#netns);
  }

  #spawn(argv: readonly string[], count: number, total: number): void {
    const range = [this.#running.length, count, total].map(String);
    const child = spawn('nsenter', [`--net=/run/netns/${this.#netns}`, '--', ...argv, ...range], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    // `#pause` reports a process that has ended.
    child.stdin.on('error', () => {});
    createInterface(child.stdout).on('line', (line) => {
      const [index, ...event] = line.split(' ');
      if (event[0] === 'dead' && Number(event[1]) < this.#running.length) this.falseDeaths++;
      const times = this.#times.getOrInsertComputed(
        event.join(' '),
        () => new Map<number, number>(),
      );
      if (!times.has(Number(index))) times.set(Number(index), performance.now());
    });
    this.#processes.push(child);
    this.#running.push(...Array.from({ length: count }, () => child));
  }

  async #require(event: string): Promise<void> {
    if (Number.isNaN(await this.#allReport(event, START_MS_MAX, performance.now())))
      throw new Error(`not all members are ${event} after ${START_MS_MAX / 1000} s`);
  }

  async #allReport(event: string, timeoutMs: number, startMs: number): Promise<number> {
    while (performance.now() - startMs < timeoutMs) {
      await this.#pause(100);
      const times = this.#times.get(event);
      if (times?.size === this.#running.length) return Math.max(...times.values()) - startMs;
    }
    return Number.NaN;
  }

  async #pause(ms: number): Promise<void> {
    await delay(ms, undefined, { signal: this.#signal });
    if (this.#running.some((child) => (child.exitCode ?? child.signalCode) !== null))
      throw new Error('a process with members has ended');
  }
}
