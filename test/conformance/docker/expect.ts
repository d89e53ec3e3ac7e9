import { until, WaitTimeout } from '../../support/until.ts';

/** The swarm behaves differently than the statement. */
export class Difference extends Error {}

/** A documented behaviour of Docker Swarm. Statements run in order and share a state. */
export interface Statement<Target, State> {
  /** Number in the write-up that shows the behaviour, or a name. */
  readonly id: string;
  readonly says: string;
  /** Why it cannot run here. */
  readonly skip?: string | undefined;
  /** @throws Difference */
  run(target: Target, state: State): Promise<unknown>;
}

export function must(holds: boolean, what: string): asserts holds {
  if (!holds) throw new Difference(what);
}

export const oneLine = (text: string): string =>
  text
    .trim()
    .replaceAll(/\s*\n\s*/g, ' | ')
    .slice(0, 300);

export function mustMatch(text: string, pattern: RegExp, what = 'output'): void {
  must(pattern.test(text), `${what} is '${oneLine(text)}', does not match ${pattern}`);
}

/** Polls until `look` returns something other than false and undefined. @throws Difference with its last reason. */
export async function expectWithin<Value>(
  what: string,
  seconds: number,
  look: () => Promise<Value | false | undefined>,
): Promise<Value> {
  let reason = '';
  const wait = { timeoutMs: seconds * 1000, explain: () => reason };
  return until(what, wait, () => {
    reason = '';
    return look().catch((error: unknown) => {
      if (!(error instanceof Difference)) throw error;
      reason = error.message;
      return undefined;
    });
  }).catch((error: unknown) => {
    throw error instanceof WaitTimeout ? new Difference(error.message) : error;
  });
}

/** Standard output of a docker command. @throws Difference if the command fails. */
export function mustSucceed(
  args: readonly string[],
  { code, stdout, stderr }: { code: number | null; stdout: string; stderr: string },
): string {
  must(code === 0, `docker ${args.slice(0, 4).join(' ')} …: exit ${code}: ${oneLine(stderr)}`);
  return stdout;
}

/** @throws Difference if the command succeeds, or its error does not match. */
export function mustRefuse(
  args: readonly string[],
  { code, stderr }: { code: number | null; stderr: string },
  pattern: RegExp,
): void {
  must(code !== 0, `docker ${args.slice(0, 4).join(' ')} … was not refused`);
  mustMatch(stderr, pattern, 'the error');
}
