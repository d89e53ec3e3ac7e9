import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { environmentFor } from '../../cli/client/address.ts';
import { exitOf } from '../../cli/foreground.ts';
import { OutputBuffer } from '../../lab/api/command-io.ts';
import { recordedOutput } from '../core/command-outcome.ts';

const COMMAND_MS_MAX = 600_000;
/** A daemon that the command has started may keep its output open. */
const DRAIN_MS = 1_000;
/** Kills the command's process group when descriptor 3 closes: also if this process is killed. */
const SUPERVISED = '(read _ <&3; kill -9 0) >/dev/null 2>&1 & exec /bin/sh -ec "$0" 3<&- 2>&1';

/** Runs a step's `run`, and copies its output to stderr. `docker` and `shoal` in it use this run's agent. */
export async function runStepCommand(command: string, socketPath: string, signal: AbortSignal) {
  signal.throwIfAborted();
  const child = spawn('/bin/sh', ['-c', SUPERVISED, command], {
    detached: true,
    stdio: ['ignore', 'pipe', 2, 'pipe'],
    env: environmentFor(socketPath, process.env),
  });
  const output = new OutputBuffer();
  const stream = (child.stdout as Socket).on('data', (bytes: Buffer) => {
    output.append(bytes);
    process.stderr.write(bytes);
  });
  const end = () => child.stdio[3]?.destroy();
  const timer = setTimeout(end, COMMAND_MS_MAX);
  signal.addEventListener('abort', end);
  const exitCode = await exitOf(child).finally(() => {
    clearTimeout(timer);
    signal.removeEventListener('abort', end);
    end();
  });
  if (!stream.closed)
    await once(stream, 'close', { signal: AbortSignal.timeout(DRAIN_MS) }).catch(() =>
      stream.unref(),
    );
  return { exitCode, output: recordedOutput({ stdout: output.end(), stderr: '' }) };
}
