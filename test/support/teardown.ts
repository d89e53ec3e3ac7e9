import type { EventEmitter } from 'node:events';
import type { Teardown } from '../e2e/support/process.ts';
import { progress } from './command-line.ts';

/** Runs `work`, and then what it has registered in reverse order, also after a signal. */
export async function withTeardown<Result>(
  work: (t: Teardown) => Promise<Result>,
): Promise<Result> {
  const registered: (() => unknown)[] = [];
  let ending: Promise<void> | undefined;
  const undoAll = async () => {
    for (let undo = registered.pop(); undo !== undefined; undo = registered.pop())
      await Promise.resolve()
        .then(undo)
        .catch((error) => progress(`clean-up: ${error}`));
  };
  const end = () => {
    ending ??= undoAll();
    return ending;
  };
  let isInterrupted = false;
  const interrupt = (cause: unknown) => {
    if (isInterrupted) return;
    isInterrupted = true;
    progress(`ending the run: ${cause instanceof Error ? cause.stack : cause}`);
    void end().finally(() => process.exit(cause instanceof Error ? 1 : 130));
  };
  const emitter: EventEmitter = process;
  const events = ['SIGINT', 'SIGTERM', 'SIGHUP', 'uncaughtException'];
  for (const event of events) emitter.on(event, interrupt);
  try {
    return await work({ teardown: (undo) => registered.push(undo) });
  } finally {
    await end();
    for (const event of events) emitter.off(event, interrupt);
  }
}
