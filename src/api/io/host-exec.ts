import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import * as z from 'zod';
import { dropOldest } from '../../base/collections.ts';
import { errorMessage } from '../../base/error.ts';
import type { Caller } from '../../model/access.ts';
import type { ExecProcess, ExecSpec, ExecStreams } from '../../model/task-process.ts';
import { apiNotFound, badRequest, conflict, roleRefusal } from '../wire/errors.ts';
import type { HostContainer } from '../wire/host-container-json.ts';
import { encodeOutput } from '../wire/log-frames.ts';
import { withMemberNames } from '../wire/member-names.ts';
import { type Call, empty, json, type Reply } from './call.ts';
import type { HostContainers } from './container-backend.ts';
import { readUpgradeBody } from './http.ts';

/** Commands remembered, including those that have exited. */
const EXECS_MAX = 1_024;
/** Exit code of a command that could not be started, as in a shell. */
const CANNOT_EXECUTE = 126;

const execBody = z.object({
  Cmd: z.array(z.string()).min(1),
  Env: z.array(z.string()).nullish(),
  WorkingDir: z.string().nullish(),
  User: z.string().nullish(),
  Tty: z.boolean().nullish(),
  ConsoleSize: z
    .tuple([z.int().min(1).max(65_535), z.int().min(1).max(65_535)])
    .nullish()
    .catch(null),
  Privileged: z.boolean().nullish(),
  AttachStdin: z.boolean().nullish(),
});

const deployerExecBody = execBody.extend({
  AttachStdout: z.boolean().nullish(),
  AttachStderr: z.boolean().nullish(),
  DetachKeys: z.string().nullish(),
});

/** Returns only the known members of a deployer's request for a command, so an engine reads nothing else. */
export function readDeployerExec(caller: Caller, body: unknown): object {
  const { data } = deployerExecBody.safeParse(withMemberNames(deployerExecBody, body));
  if (data === undefined) throw badRequest('No exec command specified');
  if (data.Privileged) throw roleRefusal(caller, 'run a privileged command', 'the role admin');
  return data;
}

export function requireRunning({ id, state }: HostContainer): void {
  if (state !== 'running') throw conflict(`Container ${id} is not running`);
}

interface Exec {
  readonly container: HostContainer;
  readonly spec: ExecSpec;
  readonly hasInput: boolean;
  process?: ExecProcess;
  exitCode?: number;
}

/** Docker's exec API for tasks of the host runtime. */
export class HostExecs {
  readonly #host: HostContainers;
  /** The key is the exec's id; the oldest comes first. */
  readonly #execs = new Map<string, Exec>();

  constructor(host: HostContainers) {
    this.#host = host;
  }

  has(id: string): boolean {
    return this.#execs.has(id);
  }

  /** Returns `undefined` before the command has started, and after it has ended. */
  runningPid(id: string): number | undefined {
    const { process, exitCode } = this.#get(id);
    return exitCode === undefined && process !== undefined && process.pid > 1
      ? process.pid
      : undefined;
  }

  /** `POST /containers/{id}/exec`. */
  create(container: HostContainer, body: unknown): { readonly Id: string } {
    requireRunning(container);
    const parsed = execBody.safeParse(withMemberNames(execBody, body));
    if (!parsed.success) throw badRequest('No exec command specified');
    const { Cmd: command, Env: env, WorkingDir: dir, User: user, Privileged } = parsed.data;
    const [rows, columns] = parsed.data.ConsoleSize ?? [];
    const id = randomBytes(32).toString('hex');
    const spec: ExecSpec = {
      command,
      tty: parsed.data.Tty ?? false,
      ...(rows && columns ? { size: { rows, columns } } : {}),
      ...(env ? { env } : {}),
      ...(dir ? { dir } : {}),
      ...(user ? { user } : {}),
      ...(Privileged === true ? { privileged: true } : {}),
    };
    this.#execs.set(id, { container, spec, hasInput: parsed.data.AttachStdin ?? false });
    dropOldest(this.#execs, EXECS_MAX);
    return { Id: id };
  }

  /** Requests about a command that do not carry its input and output. */
  serve(method: string, verb: string, id: string, call: Call): Reply {
    const exec = this.#get(id);
    if (method === 'GET' && verb === 'json') return json(execJson(id, exec));
    if (method === 'POST' && verb === 'resize') {
      const [rows = 0, columns = 0] = ['h', 'w'].map((name) => Number(call.query.get(name)));
      exec.process?.resize({ rows, columns });
      return empty(200);
    }
    if (method !== 'POST' || verb !== 'start') throw apiNotFound('page not found');
    this.#run(exec, { output: () => undefined }, new AbortController().signal).catch(() => {
      exec.exitCode = CANNOT_EXECUTE;
    });
    return empty(200);
  }

  /** `POST /exec/{id}/start` on a connection that then carries the command's input and output. */
  async attach(id: string, request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    const exec = this.#get(id);
    const { input } = await readUpgradeBody(request, head);
    const type = exec.spec.tty ? 'raw' : 'multiplexed';
    socket.write(
      `HTTP/1.1 101 UPGRADED\r\nContent-Type: application/vnd.docker.${type}-stream\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n`,
    );
    const closed = new AbortController();
    socket.once('close', () => closed.abort());
    const output = async (stream: 'stdout' | 'stderr', data: Uint8Array) => {
      if (!socket.writable) return;
      if (!socket.write(encodeOutput(stream, data, !exec.spec.tty)))
        await once(socket, 'drain', { signal: closed.signal }).catch(() => undefined);
    };
    const stdin = exec.hasInput ? { stdin: inputOf(socket, input) } : {};
    try {
      await this.#run(exec, { ...stdin, output }, closed.signal);
    } catch (error) {
      await output('stderr', Buffer.from(`${errorMessage(error)}\n`));
      exec.exitCode = CANNOT_EXECUTE;
    }
    socket.end();
  }

  async #run(exec: Exec, streams: ExecStreams, signal: AbortSignal): Promise<void> {
    exec.process = await this.#host.exec(exec.container.taskId, exec.spec, streams, signal);
    exec.exitCode = await exec.process.exited;
  }

  #get(id: string): Exec {
    const exec = this.#execs.get(id);
    if (exec !== undefined) return exec;
    throw apiNotFound(`No such exec instance: ${id}`);
  }
}

function execJson(id: string, { container, spec, process, exitCode }: Exec) {
  const [entrypoint = '', ...args] = spec.command;
  return {
    ID: id,
    Running: process !== undefined && exitCode === undefined,
    ExitCode: exitCode ?? null,
    ProcessConfig: {
      tty: spec.tty,
      entrypoint,
      arguments: args,
      privileged: spec.privileged ?? false,
    },
    OpenStdin: false,
    OpenStderr: true,
    OpenStdout: true,
    CanRemove: false,
    ContainerID: container.id,
    DetachKeys: '',
    Pid: process?.pid ?? 0,
  };
}

async function* inputOf(socket: Duplex, head: Buffer): AsyncGenerator<Buffer> {
  if (head.length > 0) yield head;
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) yield chunk as Buffer;
}
