let uncountedMs = 0;

function readClocksMs(): { readonly cpu: number; readonly wall: number } {
  const { user, system } = process.cpuUsage();
  return { cpu: (user + system) / 1000, wall: Number(process.hrtime.bigint()) / 1e6 };
}

/**
 * Measures the processor time of this thread from above. The time of the process includes the collector's threads, and
 * the real time includes other programs, so the smaller one counts.
 */
export function startStopwatch(): () => number {
  const [start, uncountedAtStartMs] = [readClocksMs(), uncountedMs];
  return () => {
    const end = readClocksMs();
    const usedMs = Math.min(end.cpu - start.cpu, end.wall - start.wall);
    return Math.max(0, usedMs - (uncountedMs - uncountedAtStartMs));
  };
}

/** Does the work of one simulated process within an event of another. */
export function uncounted<Result>(work: () => Result): Result {
  const usedMs = startStopwatch();
  const result = work();
  const tookMs = usedMs();
  uncountedMs += tookMs;
  return result;
}
