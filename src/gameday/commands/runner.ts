import { environmentFor } from '../../cli/client/address.ts';
import { AgentClient } from '../../cli/client/agent-client.ts';
import { execInTask } from '../../lab/api/task-exec.ts';
import { placesOf } from '../../lab/core/history.ts';
import { type CommandOutcome, exited, timedOut, withoutResult } from '../core/command-outcome.ts';
import { messageOf } from '../run-state.ts';
import type { ScenarioTask, TaskFinder } from '../tasks.ts';
import { ShellSession } from './shell-session.ts';
import { openLocalShell, openTaskShell } from './shells.ts';
import type { UserCommand } from './spec.ts';

const EXEC_TIMEOUT_MS = 15_000;
const IDLE_SHELLS_MAX = 64;

export interface PlacedOutcome extends CommandOutcome {
  readonly place: string;
}

/** Runs the user's commands where they ask to run, and reuses their shells. */
export class CommandRunner {
  /** The ids of the services in which commands ran. */
  readonly serviceIds = new Set<string>();
  readonly #socket: string;
  readonly #localSockets: ReadonlyMap<string, string>;
  readonly #tasks: Pick<TaskFinder, 'find'>;
  /** Least recently used first. */
  #idle: { readonly key: string; readonly session: ShellSession }[] = [];

  /** @param localSockets The sockets of the nodes on this machine, by node id. No network fault affects them. */
  constructor(
    socket: string,
    localSockets: ReadonlyMap<string, string>,
    tasks: Pick<TaskFinder, 'find'>,
  ) {
    this.#socket = socket;
    this.#localSockets = localSockets;
    this.#tasks = tasks;
  }

  /** Successive values of `turn` rotate over a service's replicas. */
  choose({ place, target }: UserCommand, turn: number): ScenarioTask | undefined {
    if (place === 'host') return undefined;
    const tasks = this.#tasks
      .find(target)
      .filter(({ nodeId, pid }) => place === 'task' || (pid && this.#localSockets.has(nodeId)));
    return tasks[turn % tasks.length];
  }

  /** Every failure is an outcome. An abort ends the command, and the caller must then disregard its timeout. */
  async run(
    command: UserCommand,
    task: ScenarioTask | undefined,
    signal: AbortSignal,
  ): Promise<PlacedOutcome> {
    const place = describePlace(command, task?.name);
    if (command.place !== 'host' && task === undefined) {
      const where = command.place === 'network' ? ' on this machine' : '';
      const detail = `'${command.target}' does not identify a running task${where}`;
      return { ...withoutResult('not-started', detail), place };
    }
    if (task !== undefined) this.serviceIds.add(task.serviceId);
    try {
      signal.throwIfAborted();
      return { ...(await this.#run(command, task, signal)), place };
    } catch (error) {
      return {
        ...withoutResult('unknown', signal.aborted ? 'was cancelled' : messageOf(error)),
        place,
      };
    }
  }

  async #run(
    { run, text, place, timeoutMs }: UserCommand,
    task: ScenarioTask | undefined,
    signal: AbortSignal,
  ) {
    const socket = this.#localSockets.get(task?.nodeId ?? '') ?? this.#socket;
    const client = new AgentClient(socket, EXEC_TIMEOUT_MS);
    const inside = place === 'task' ? task : undefined;
    if (inside && typeof run !== 'string') {
      const result = await execInTask(client, inside, run, { timeoutMs, signal });
      return result.timedOut ? timedOut(timeoutMs, result) : exited(result.exitCode, result);
    }
    const key = `${place} ${task?.id} ${task?.pid}`;
    let session = this.#idle.find((one) => one.key === key && one.session.isOpen)?.session;
    this.#idle = this.#idle.filter((one) => one.session !== session && one.session.isOpen);
    if (session === undefined) {
      session = new ShellSession();
      await session.connect((listener) =>
        inside
          ? openTaskShell(client, inside.containerId, listener)
          : openLocalShell(environmentFor(this.#socket, process.env), task?.pid, listener),
      );
    }
    const result = await session.run(text, timeoutMs, signal);
    if (this.#idle.push({ key, session }) > IDLE_SHELLS_MAX) this.#idle.shift()?.session.close();
    return result;
  }

  closeIdleShells(): void {
    for (const { session } of this.#idle.splice(0)) session.close();
  }
}

export const describePlace = ({ place, target }: UserCommand, name = target) =>
  ({ host: 'on this host', ...placesOf(name) })[place];
