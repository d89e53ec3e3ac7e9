import { finished } from 'node:stream/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '../../base/error.ts';
import type { AgentClient } from '../../cli/client/agent-client.ts';
import { TaskExec } from '../../cli/client/task-exec.ts';
import { runFailed } from '../../cli/error.ts';
import { LogDemultiplexer } from '../../cli/service/logs.ts';
import type { ChosenTask } from '../../cli/service/running-task.ts';
import {
  type CommandOptions,
  type CommandResult,
  EXIT_KILLED,
  OutputBuffer,
  watchLimits,
} from './command-io.ts';

const START_TIMEOUT_MS = 30_000;
const START_POLL_INTERVAL_MS = 200;

type Task = Pick<ChosenTask, 'containerId' | 'nodeId' | 'name'>;

/**
 * Runs a command in a task and collects its output. The timeout counts from the command's start.
 *
 * @param client A manager, or the task's own node, which also works during a partition.
 * @throws CliError if the task cannot be reached, or the reason of the aborted signal.
 */
export async function execInTask(
  client: AgentClient,
  task: Task,
  command: readonly string[],
  options: CommandOptions = {},
): Promise<CommandResult> {
  const { env = {}, input, signal } = options;
  signal?.throwIfAborted();
  const exec = await TaskExec.start(client, task, {
    Cmd: command,
    Env: Object.entries(env).map(([name, value]) => `${name}=${value}`),
    AttachStdin: input !== undefined,
  });
  const { socket } = exec;
  const output = { stdout: new OutputBuffer(), stderr: new OutputBuffer() };
  const sink = new LogDemultiplexer((stream, bytes) => output[stream].append(bytes));
  socket.once('close', () => sink.end()).pipe(sink);
  if (input !== undefined) socket.end(input);
  const ended = finished(sink).catch((error) => {
    throw runFailed(`cannot run the command in ${task.name}: ${errorMessage(error)}`);
  });
  const stop = () => exec.kill().finally(() => socket.destroy());
  let limits: ReturnType<typeof watchLimits> | undefined;
  try {
    await Promise.race([
      ended,
      untilStarted(exec, task, () => sink.writableEnded || socket.destroyed || signal?.aborted),
    ]);
    limits = watchLimits(options, () => void stop());
    await ended;
  } catch (error) {
    await stop();
    throw error;
  } finally {
    limits?.clear();
    socket.destroy();
  }
  signal?.throwIfAborted();
  const timedOut = limits.hasTimedOut();
  const exitCode = timedOut ? EXIT_KILLED : await exec.readExitCode();
  if (exitCode === undefined)
    throw runFailed(
      `the connection to ${task.name} ended without an exit code: check that its node's agent is running`,
    );
  return { exitCode, stdout: output.stdout.end(), stderr: output.stderr.end(), timedOut };
}

/** A slow engine must not use up the command's timeout. */
async function untilStarted(
  exec: TaskExec,
  { name }: Task,
  isOver: () => boolean | undefined,
): Promise<void> {
  const deadlineMs = performance.now() + START_TIMEOUT_MS;
  do {
    await delay(START_POLL_INTERVAL_MS);
    if (isOver() || (await exec.hasStarted(START_TIMEOUT_MS))) return;
  } while (performance.now() < deadlineMs);
  throw runFailed(
    `the command did not start in ${name} within ${START_TIMEOUT_MS / 1000} s: check whether the task is paused or its node is overloaded`,
  );
}
