// Measures the CPU time of a test file and its descendants.
//
// The kernel adds a process's time to its parent's when the parent reaps it, so a test process can report most of the
// total as it exits. Daemons such as a lab's agents are reparented and never reach that total. They are tracked by
// sampling /proc, which misses their last second, and any daemon whose parent lived only between two samples.
import { existsSync, readdirSync, readFileSync } from 'node:fs';

const TICKS_PER_SECOND = 100;
const SAMPLE_MS = 1000;
/** Starts the TAP comment in which a test process reports its CPU time. */
export const CPU_COMMENT = '# cpu seconds: ';

/** @typedef {{ pid: number, parent: number, seconds: number }} Usage Includes reaped children. */

/** @param {number} pid @returns {Usage | undefined} */
export function readUsage(pid) {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ', 15);
    const ticks = fields.slice(11).reduce((sum, field) => sum + Number(field), 0);
    return { pid, parent: Number(fields[1]), seconds: ticks / TICKS_PER_SECOND };
  } catch {
    // The process has exited, or this system has no /proc.
    return undefined;
  }
}

/** Accumulates the CPU time of a process's descendants that were reparented away from it. */
export class DaemonMeter {
  /** @type {Map<number, Usage>} The live descendants, as of the last sample. */
  #descendants = new Map();
  #exitedSeconds = 0;
  #rootPid;

  /** @param {number} rootPid */
  constructor(rootPid) {
    this.#rootPid = rootPid;
  }

  /** @param {readonly Usage[]} processes All processes of the machine. */
  sample(processes) {
    const live = new Set(processes.map(({ pid }) => pid));
    const exited = [...this.#descendants.values()].filter(({ pid }) => !live.has(pid));
    for (const usage of exited) {
      const isInParent = this.#descendants.has(usage.parent) && live.has(usage.parent);
      if (!isInParent && this.#isDetached(usage)) this.#exitedSeconds += usage.seconds;
    }
    for (const { pid } of exited) this.#descendants.delete(pid);
    for (const usage of processes) {
      const { pid, parent } = usage;
      if (parent === this.#rootPid || this.#descendants.has(parent) || this.#descendants.has(pid))
        this.#descendants.set(pid, usage);
    }
  }

  get seconds() {
    return [...this.#descendants.values()]
      .filter((usage) => this.#isDetached(usage))
      .reduce((sum, { seconds }) => sum + seconds, this.#exitedSeconds);
  }

  /** @param {Usage} usage @returns {boolean} */
  #isDetached({ parent }) {
    const above = this.#descendants.get(parent);
    return above === undefined ? parent !== this.#rootPid : this.#isDetached(above);
  }
}

/** @type {Set<DaemonMeter>} */
const meters = new Set();
/** @type {NodeJS.Timeout | undefined} */
let timer;

function sampleAll() {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger);
  const processes = pids.sort((a, b) => a - b).flatMap((pid) => readUsage(pid) ?? []);
  for (const meter of meters) meter.sample(processes);
}

/**
 * @param {number} pid A test process.
 * @returns {(output: readonly string[]) => number | undefined} Stops measuring, and returns the total in seconds if the
 * process reported its share.
 */
export function measureCpu(pid) {
  const meter = new DaemonMeter(pid);
  meters.add(meter);
  if (timer === undefined && existsSync('/proc')) timer = setInterval(sampleAll, SAMPLE_MS).unref();
  return (output) => {
    meters.delete(meter);
    const line = output.findLast((each) => each.startsWith(CPU_COMMENT));
    return line === undefined ? undefined : Number(line.slice(CPU_COMMENT.length)) + meter.seconds;
  };
}
