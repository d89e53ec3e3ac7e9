const POLL_MS = 200;
/** A check that passes is a wait of its own only if it takes this long. */
const SLOW_CHECK_MS = 200;

/** A time that was spent waiting for one thing. */
export interface RecordedWait {
  readonly fromMs: number;
  readonly toMs: number;
  readonly text: string;
}

export interface Check {
  /** This names the wait if the check passes slowly. */
  readonly slow: string;
  /** Returns what is amiss, if anything. */
  run(): Promise<string | undefined>;
}

export interface Healing {
  now(): number;
  sleep(ms: number): Promise<void>;
  /** `onProblem` is called after each failed round, and may throw to end the wait. */
  onProblem(problem: string): void;
}

/** Repeats the checks until all pass in one round, and appends to `waits` what the time was spent on. */
export async function untilHealed(
  checks: readonly Check[],
  waits: RecordedWait[],
  { now, sleep, onProblem }: Healing,
): Promise<void> {
  let fromMs = now();
  const account = (text: string) => {
    const last = waits.at(-1)?.text === text ? waits.pop() : undefined;
    const toMs = now();
    waits.push({ fromMs: last?.fromMs ?? fromMs, toMs, text });
    fromMs = toMs;
  };
  const firstProblem = async () => {
    for (const { slow, run } of checks) {
      const startMs = now();
      const problem = await run();
      if (problem !== undefined) return problem;
      if (now() - startMs >= SLOW_CHECK_MS) account(slow);
    }
    return undefined;
  };
  for (let problem = await firstProblem(); problem !== undefined; problem = await firstProblem()) {
    account(problem);
    onProblem(problem);
    await sleep(POLL_MS);
    account(problem);
  }
}
