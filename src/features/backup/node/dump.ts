import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../base/error.ts';
import { abortWith, ScopedAbortController } from '../../../base/io/abort-with.ts';
import type { ReplicaRequest } from '../wire/requests.ts';
import { runInTask } from './task-command.ts';

const DUMP_HOURS_MAX = 4;
const TIME_CHECK_MS = 60_000;

type Dump = NonNullable<ReplicaRequest['dump']>;

/** Resolves to the dump's size only if it is complete. Waiting for `write` does not count towards its time limit. */
export async function runDump(
  agent: AgentParts,
  dump: Dump,
  write: (chunk: Buffer) => Promise<void>,
  signal: AbortSignal,
): Promise<number> {
  let bytes = 0;
  let isWriting = false;
  let runningMs = 0;
  const output = async (chunk: Buffer) => {
    isWriting = true;
    await write(chunk);
    isWriting = false;
    bytes += chunk.length;
  };
  using own = new ScopedAbortController();
  using _timer = setInterval(() => {
    if (!isWriting) runningMs += TIME_CHECK_MS;
    if (runningMs >= DUMP_HOURS_MAX * 3_600_000)
      own.abort(new Error(`it took more than ${DUMP_HOURS_MAX} hours`));
  }, TIME_CHECK_MS).unref();
  try {
    signal.throwIfAborted();
    await runInTask(agent, { ...dump, output }, abortWith(own, signal));
    if (bytes === 0)
      throw new Error('it is empty: shoal.backup.dump must write to standard output');
    return bytes;
  } catch (error) {
    throw new Error(`the dump failed: ${errorMessage(error)}`);
  }
}
