import { type Duplex, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import type { AgentClient } from '../client/agent-client.ts';
import { TaskExec } from '../client/task-exec.ts';
import type { ShoalCommand } from '../command-tree.ts';
import { CliError, runFailed, usage } from '../error.ts';
import { addOptions, createAgentClient, type FlagValues, repeatable } from '../flags.ts';
import { exitCodeOfSignal, interruptedBy, onSignals } from '../foreground.ts';
import { isReaderGone, write } from '../standard-streams.ts';
import { LogDemultiplexer } from './logs.ts';
import { type ChosenTask, findRunningTask } from './running-task.ts';
import { parseEnvironment } from './values.ts';

const FORWARDED = ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const;
/** A user who interrupts this often wants to leave a command that ignores it. */
const INTERRUPTS_MAX = 3;

const EXEC_FLAGS = [
  ['-i, --interactive', 'pass standard input to the command'],
  ['-t, --tty', 'allocate a pseudo-terminal'],
  repeatable('-e, --env <key=value>', 'environment variable; KEY alone passes its local value'),
  ['-u, --user <user>', "user, or user:group (default: the task's)"],
  ['-w, --workdir <path>', "working directory (default: the task's)"],
] as const;
type ExecFlags = FlagValues<typeof EXEC_FLAGS>;

export function addExecCommand(service: ShoalCommand): void {
  addOptions(service.command('exec'), EXEC_FLAGS)
    .description('Run a command in a task, on whichever node it runs')
    .argument(
      '<service[.slot]>',
      'a service, or one of its tasks by slot or node: web, web.2, web.node1',
    )
    .argument('<command...>', 'command and arguments')
    .passThroughOptions()
    .notes(`Exit code: that of the command; 128+n if signal n ended it; 127 if the command was not found; 126 if
it is not executable, or --user or --workdir is wrong; 125 if the task was not reached or was lost.`)
    .examples('shoal service exec web hostname', 'shoal service exec -it web.2 sh')
    .agentAction(exec);
}

async function exec(target: string, words: readonly string[], flags: ExecFlags): Promise<number> {
  const command = words[0] === '--' ? words.slice(1) : words;
  if (command.length === 0) throw usage("the command is missing: see 'shoal service exec --help'");
  if (command[0]?.startsWith('-'))
    throw usage(`'${command[0]}' is not a command: put options before the service name`);
  // A terminal never passes on the end of its input, so the command would wait for ever.
  if (flags.tty && flags.interactive && !process.stdin.isTTY)
    throw usage('standard input is not a terminal: omit -t');
  const client = createAgentClient(flags);
  try {
    const task = await findRunningTask(client, target, { includesStarting: true });
    const remote = await start(client, task, command, flags);
    return await attend({ client, task, remote }, flags);
  } catch (error) {
    // The other exit codes belong to the command.
    if (!(error instanceof CliError) || error.code === 'CLI_INTERRUPTED') throw error;
    throw runFailed(error.message, { cause: error });
  }
}

/** Rows and columns, if the output is a terminal that knows them. */
function terminalSize(): readonly [number, number] | undefined {
  const { rows, columns } = process.stdout;
  return rows > 0 && columns > 0 ? [rows, columns] : undefined;
}

function start(
  client: AgentClient,
  task: ChosenTask,
  command: readonly string[],
  { interactive = false, tty = false, env = [], user = '', workdir = '' }: ExecFlags,
): Promise<TaskExec> {
  return TaskExec.start(client, task, {
    Cmd: command,
    Env: parseEnvironment(env, []),
    User: user,
    WorkingDir: workdir,
    Tty: tty,
    ConsoleSize: tty ? terminalSize() : undefined,
    AttachStdin: interactive,
  });
}

interface Session {
  readonly client: AgentClient;
  readonly task: ChosenTask;
  readonly remote: TaskExec;
}

/** Connects this process's streams, terminal and signals to the command. @returns Its exit code. */
async function attend(session: Session, { interactive, tty }: ExecFlags): Promise<number> {
  const { remote } = session;
  const { socket } = remote;
  const { stdin, stdout } = process;
  const resize = () => {
    const size = terminalSize();
    if (size) remote.resize(...size);
  };
  const signals = relaySignals(session);
  const isRaw = tty === true && interactive === true;
  if (isRaw) stdin.setRawMode(true);
  if (tty) stdout.on('resize', resize).emit('resize');
  if (interactive) stdin.on('error', () => socket.end()).pipe(socket);
  try {
    await Promise.race([copyOutput(socket, tty === true), signals.abandoned]);
    return await readExitCode(session);
  } catch (error) {
    if (!isReaderGone(error)) throw error;
    await remote.signal('SIGTERM');
    return exitCodeOfSignal('SIGPIPE');
  } finally {
    signals.stop();
    stdout.off('resize', resize);
    if (isRaw) stdin.setRawMode(false);
    socket.destroy();
  }
}

/** Resolves when the connection has ended, for whatever reason, and all that it carried is written. */
async function copyOutput(socket: Duplex, isTerminal: boolean): Promise<void> {
  const sink = isTerminal
    ? new Writable({ write: (chunk, _, done) => process.stdout.write(chunk, done) })
    : new LogDemultiplexer((stream, bytes) => write(process[stream], bytes));
  socket.once('close', () => sink.end()).pipe(sink);
  await finished(sink).catch((error: Error) => {
    throw 'code' in error ? error : runFailed(error.message);
  });
}

/** `abandoned` rejects if a signal that ends a program cannot be delivered, or if the user insists. */
function relaySignals(session: Session) {
  let interrupts = 0;
  let stop = () => {};
  const abandoned = new Promise<never>((_, reject) => {
    stop = onSignals(FORWARDED, async (signal) => {
      const isInsisting = signal === 'SIGINT' && ++interrupts >= INTERRUPTS_MAX;
      if (!isInsisting && ((await session.remote.signal(signal)) || signal.includes('USR'))) return;
      const message = `${signal} received: the command may still be running in ${session.task.name}`;
      reject(interruptedBy(signal, message));
    });
  });
  return { abandoned, stop };
}

async function readExitCode({ client, task, remote }: Session): Promise<number> {
  const exitCode = await remote.readExitCode().catch(() => undefined);
  if (exitCode !== undefined) return exitCode;
  await client.throwIfRevoked();
  throw runFailed(
    `the connection to ${task.name} ended without an exit code: check the agents here and on ${task.hostname}`,
  );
}
