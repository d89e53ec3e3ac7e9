import type { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { ignoreCliError } from '../error.ts';
import { AgentClient } from './agent-client.ts';

/** An engine reports a command's pid shortly after its start, and its exit code shortly after its output ends. */
const SETTLE_MS_MAX = 5_000;
const POLL_MS = 50;

interface ExecTarget {
  readonly containerId: string;
  /** Signals go to this node. The default is the client's own. */
  readonly nodeId?: string;
}

/** Fields of Docker's `POST /containers/{id}/exec`. */
interface ExecConfig {
  readonly Cmd: readonly string[];
  readonly AttachStdin: boolean;
  readonly Env?: readonly string[];
  readonly User?: string;
  readonly WorkingDir?: string;
  readonly Tty?: boolean;
  readonly ConsoleSize?: readonly [number, number] | undefined;
}

interface ExecState {
  readonly Pid: number;
  readonly Running: boolean;
  readonly ExitCode: number | null;
}

const findExitCode = ({ Running, ExitCode }: ExecState) =>
  Running ? undefined : (ExitCode ?? undefined);

/** A command in a task of either runtime. An engine lets it run on after `socket` closes, so cancel it with `kill`. */
export class TaskExec {
  /** Carries the input and output. Without a terminal, the output has Docker's stream frames. */
  readonly socket: Duplex;
  readonly #client: AgentClient;
  readonly #path: string;
  readonly #signalPath: string;

  private constructor(client: AgentClient, { nodeId }: ExecTarget, id: string, socket: Duplex) {
    this.socket = socket;
    this.#client = client;
    this.#path = `/exec/${id}`;
    this.#signalPath = `/shoal/v1${nodeId === undefined ? '' : `/nodes/${nodeId}`}/exec/${id}/signal`;
  }

  /** @param client A manager, or the task's own node. @throws CliError */
  static async start(client: AgentClient, task: ExecTarget, config: ExecConfig): Promise<TaskExec> {
    const path = `/containers/${encodeURIComponent(task.containerId)}/exec`;
    const body = { ...config, AttachStdout: true, AttachStderr: true };
    const { Id } = (await client.call('POST', path, body)) as { Id: string };
    const socket = await client.upgrade(`/exec/${Id}/start`, { Tty: config.Tty === true });
    return new TaskExec(client, task, Id, socket);
  }

  /** Docker upgrades the connection before it starts the process. @throws CliError */
  async hasStarted(timeoutMs: number): Promise<boolean> {
    const state = await this.#inspect(new AgentClient(this.#client.socketPath, timeoutMs));
    // A command that has exited may have no pid, while its children keep the output open.
    return state.Pid > 0 || findExitCode(state) !== undefined;
  }

  /** Best effort: a command that has ended has no terminal left. */
  resize(rows: number, columns: number): void {
    this.#client.call('POST', `${this.#path}/resize?h=${rows}&w=${columns}`).catch(() => {});
  }

  /** Resolves to whether the signal was delivered. */
  signal(signal: NodeJS.Signals): Promise<boolean> {
    return this.#signal(this.#client, signal);
  }

  /** Best effort: repeats SIGKILL until the command has exited. This works even after the client was aborted. */
  async kill(): Promise<void> {
    const client = new AgentClient(this.#client.socketPath, SETTLE_MS_MAX);
    await this.#poll(client, () => this.#signal(client, 'SIGKILL')).catch(ignoreCliError);
  }

  /** Call this after the output has ended. Resolves to `undefined` if the command is still running. @throws CliError */
  readExitCode(): Promise<number | undefined> {
    return this.#poll(this.#client);
  }

  #signal(client: AgentClient, signal: NodeJS.Signals): Promise<boolean> {
    return client.call('POST', this.#signalPath, { signal }).then(
      () => true,
      () => false,
    );
  }

  async #inspect(client: AgentClient): Promise<ExecState> {
    return ((await client.call('GET', `${this.#path}/json`)) ?? {}) as ExecState;
  }

  async #poll(client: AgentClient, beforeEach?: () => Promise<unknown>) {
    const deadlineMs = performance.now() + SETTLE_MS_MAX;
    do {
      await beforeEach?.();
      const exitCode = findExitCode(await this.#inspect(client));
      if (exitCode !== undefined) return exitCode;
      await delay(POLL_MS);
    } while (performance.now() < deadlineMs);
    return undefined;
  }
}
