import type { ChildProcess } from 'node:child_process';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { chooseTaskOomScore } from '../../../base/io/oom-score.ts';
import { readOrEmpty } from '../../../base/io/read-or-empty.ts';
import type { ExecProcess, ExecSpec, ExecStreams } from '../../core/runtime.ts';
import { failed, RuntimeError, rejected } from '../../core/runtime-error.ts';
import { ALL_CAPABILITIES } from '../core/capabilities.ts';
import { commandRecords, environmentOf, STRINGS_MAX } from '../core/task-plan.ts';
import type { CommandRecord, TaskRecord } from '../core/task-record.ts';
import { resolveUser } from '../core/users.ts';
import { encodePlan, hasNul, type PlanRecord } from '../wire/plan.ts';
import { readUserNamespace } from './host-facts.ts';
import type { ProcessId } from './process.ts';
import { sendPlan, spawnShim } from './shim.ts';

const EXIT_UNKNOWN = 255;

/**
 * Runs a command inside a task. Environment, user and privileges default to the task's.
 *
 * @param first First process of the task's current run.
 * @throws RuntimeError RUNTIME_FAILED
 */
export async function runExec(
  record: TaskRecord,
  folder: string,
  first: ProcessId,
  spec: ExecSpec,
  streams: ExecStreams,
  signal: AbortSignal,
): Promise<ExecProcess> {
  const plan = encodePlan(execRecords(record, folder, first, spec));
  const child = spawnShim('exec', {
    stdio: [streams.stdin === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe', 'pipe'],
  });
  const control = child.stdio[3] as Duplex;
  // The shim kills the command when this pipe closes, even if the agent crashes.
  const cut = () => control.destroy();
  signal.addEventListener('abort', cut, { once: true });
  const finished = transfer(child, streams).finally(() => {
    signal.removeEventListener('abort', cut);
    control.destroy();
  });
  try {
    signal.throwIfAborted();
    const { pid } = await sendPlan(control, plan);
    return {
      pid,
      resize: ({ rows, columns }) => {
        if (control.writable) control.write(`size ${rows} ${columns}\n`);
      },
      exited: finished,
    };
  } catch (error) {
    cut();
    await finished;
    if (error instanceof RuntimeError) throw error;
    throw failed(`exec: ${error}`);
  }
}

function execRecords(
  record: TaskRecord,
  folder: string,
  first: ProcessId,
  spec: ExecSpec,
): PlanRecord[] {
  const command = execCommandOf(record, spec);
  const records: PlanRecord[] = [
    ['D', folder],
    ['X', `${first.pid}`, first.startTime],
    ...commandRecords(command),
    ['S', `${chooseTaskOomScore()}`],
    ...record.cgroups.procs.map((path): PlanRecord => ['G', path]),
  ];
  const { rows = 24, columns = 80 } = spec.size ?? {};
  if (spec.tty) records.push(['T', `${rows}`, `${columns}`]);
  return records;
}

function execCommandOf({ command }: TaskRecord, spec: ExecSpec): CommandRecord {
  const strings = [...spec.command, ...(spec.env ?? [])];
  if (spec.command.length === 0) throw rejected('no command specified');
  if (strings.length > STRINGS_MAX || strings.some(hasNul)) {
    throw rejected('the command is too long or contains a NUL');
  }
  const identity = spec.user
    ? resolveUser(
        spec.user,
        [],
        readOrEmpty('/etc/passwd'),
        readOrEmpty('/etc/group'),
        readUserNamespace(),
      )
    : command;
  if (typeof identity === 'string') throw rejected(identity);
  const { uid, gid, groups } = identity;
  const home = 'home' in identity ? [`HOME=${identity.home}`] : [];
  const terminal = spec.tty ? ['TERM=xterm'] : [];
  return {
    argv: spec.command,
    env: environmentOf([...terminal, ...command.env, ...home], spec.env ?? []),
    cwd: spec.dir || command.cwd,
    uid,
    gid,
    groups,
    capabilities: spec.privileged === true ? ALL_CAPABILITIES.toString(16) : command.capabilities,
    noNewPrivileges: command.noNewPrivileges,
    limits: command.limits,
  };
}

/** Delivers all output at the consumer's pace. @returns The exit code. */
async function transfer(child: ChildProcess, streams: ExecStreams): Promise<number> {
  const exited = new Promise<number>((resolve) => {
    child.once('error', () => resolve(EXIT_UNKNOWN));
    child.once('exit', (code) => resolve(code ?? EXIT_UNKNOWN));
  });
  const deliver = async (stream: 'stdout' | 'stderr') => {
    try {
      for await (const chunk of child[stream] ?? []) await streams.output(stream, chunk);
    } catch {
      // The consumer failed: stop reading, so that the command gets EPIPE.
      child[stream]?.destroy();
    }
  };
  // If the command closes its input, or the source fails, the input just ends.
  if (child.stdin && streams.stdin) pipeline(streams.stdin, child.stdin).catch(() => {});
  const [code] = await Promise.all([exited, deliver('stdout'), deliver('stderr')]);
  child.stdin?.destroy();
  return code;
}
