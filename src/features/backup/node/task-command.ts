import { randomUUID } from 'node:crypto';
import { addAbortSignal, type Duplex } from 'node:stream';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { errorMessage, toError } from '../../../base/error.ts';
import { AgentClient } from '../../../cli/client/agent-client.ts';
import { TaskExec } from '../../../cli/client/task-exec.ts';
import { RawStreamReader } from '../../../model/stream-frames.ts';
import { wrapCommand } from '../core/task-script.ts';

const ERROR_CHARS_MAX = 300;
const REQUEST_MS_MAX = 120_000;

interface TaskCommand {
  readonly containerId: string;
  readonly command: string;
  readonly input?: AsyncIterable<Buffer>;
  output?(chunk: Buffer): Promise<unknown> | undefined;
}

/**
 * Runs a shell command in a task of this node, with the task's own user, environment and privileges.
 *
 * An exec stream can end early even though the command exits with 0, for example when the engine restarts. Success is
 * therefore proven in band: the output must end with a random marker, which `output` does not receive.
 */
export async function runInTask(
  agent: Pick<AgentParts, 'config'>,
  { containerId, command, input, output }: TaskCommand,
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted();
  const marker = randomUUID();
  const exec = await TaskExec.start(
    new AgentClient(agent.config.socket, REQUEST_MS_MAX, signal),
    { containerId },
    { Cmd: wrapCommand(command, marker), AttachStdin: input !== undefined },
  ).catch((error) => {
    signal.throwIfAborted();
    throw new Error(
      `the command did not start (${errorMessage(error)}): check that the task is running`,
    );
  });
  const stream = addAbortSignal(signal, exec.socket);
  let inputError: Error | undefined;
  if (input !== undefined)
    feed(stream, input).catch(async (error) => {
      inputError = toError(error);
      // Kill first, so that the command cannot mistake the disconnect for the end of its input.
      await exec.kill();
      stream.destroy(inputError);
    });
  const reader = new RawStreamReader();
  let tail = Buffer.alloc(0);
  let errors = '';
  try {
    for await (const chunk of stream) {
      const frames = reader.push(chunk);
      if (frames === undefined) throw new Error("the command's output stream is malformed");
      const parts: Buffer[] = [tail];
      for (const frame of frames)
        if (frame.stream === 'stdout') parts.push(frame.data);
        else errors = (errors + frame.data.toString()).slice(-ERROR_CHARS_MAX);
      const data = Buffer.concat(parts);
      tail = data.subarray(-marker.length);
      if (data.length > tail.length) await output?.(data.subarray(0, -marker.length));
    }
  } catch (error) {
    await exec.kill();
    signal.throwIfAborted();
    throw inputError ?? error;
  }
  if (inputError !== undefined) throw inputError;
  if (tail.toString() === marker) return;
  const exitCode = await exec.readExitCode().catch(() => undefined);
  if (!exitCode) await exec.kill();
  const cause = exitCode ? `exited with code ${exitCode}` : 'was interrupted';
  throw new Error(`the command ${cause}${errors.trim() && `: ${errors.trim()}`}`);
}

async function feed(stream: Duplex, input: AsyncIterable<Buffer>): Promise<void> {
  for await (const chunk of input) {
    if (!stream.writable) return;
    await new Promise((resolve) => stream.write(chunk, resolve));
  }
  stream.end();
}
