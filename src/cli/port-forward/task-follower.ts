import type { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { errorCode } from '../../base/error.ts';
import { SingleFlight } from '../../base/io/single-flight.ts';
import {
  type AgentClient,
  isAgentUnreachable,
  isForbidden,
  refusalStatus,
} from '../client/agent-client.ts';
import { refusedWith } from '../error.ts';
import { type ChosenTask, findRunningTask } from '../service/running-task.ts';

/** A connection waits this long for a task that is being replaced, or for an agent that restarts. */
const WAIT_MS_MAX = 30_000;
/** The managers learn within this time that a task has ended. A new task gets as long to open its port. */
const SETTLE_MS = 2_000;
const RETRY_MS = 250;
const REMOVAL_POLL_MS = 1_000;

/**
 * Connects to one task of a service, and to another one when that fails. While the task works, a connection asks no
 * manager, so it does not depend on a quorum.
 */
export class TaskFollower {
  readonly #client: AgentClient;
  readonly #target: string;
  readonly #onChange: (task: ChosenTask) => void;
  #task: ChosenTask | undefined;
  /** Connections that fail together share one search. */
  readonly #search = new SingleFlight<ChosenTask>();

  constructor(client: AgentClient, target: string, onChange: (task: ChosenTask) => void) {
    this.#client = client;
    this.#target = target;
    this.#onChange = onChange;
  }

  /** Chooses the first task, and asks its node for the ports that it listens on. @throws CliError */
  async start(): Promise<{ readonly task: ChosenTask; readonly listening: readonly number[] }> {
    const task = await this.#find();
    const answer = await this.#client.call('GET', portsPath(task));
    return { task, listening: answer.listening };
  }

  /** @throws CliError with the last reason, if no task accepts in time. */
  async connect(
    port: number,
    isWanted: () => boolean,
  ): Promise<{ readonly task: ChosenTask; readonly stream: Duplex }> {
    const deadlineMs = performance.now() + WAIT_MS_MAX;
    let refused: { readonly id: string; readonly atMs: number } | undefined;
    for (let task = this.#task; ; task = undefined) {
      try {
        task ??= await this.#find();
        return { task, stream: await this.#client.upgrade(`${portsPath(task)}/${port}`) };
      } catch (error) {
        const nowMs = performance.now();
        if (task !== undefined && isRefusedByNode(error)) {
          if (refused?.id !== task.id) refused = { id: task.id, atMs: nowMs };
          if (nowMs - refused.atMs > SETTLE_MS) throw error;
        } else if (!mayPass(error)) throw error;
        if (nowMs > deadlineMs || !isWanted()) throw error;
        await delay(RETRY_MS);
      }
    }
  }

  /**
   * Returns whether an agent on the way to the task is unreachable. A unix socket or SSH cannot pass on a reset, so a
   * connection that broke there looks like one that the task has ended.
   */
  isCutOff(task: ChosenTask): Promise<boolean> {
    return this.#client.call('GET', portsPath(task)).then(() => false, isAgentUnreachable);
  }

  /** Rejects when the service is removed or the credential revoked. An agent that restarts or has no quorum does not end the wait. */
  async watchService({ service }: ChosenTask): Promise<never> {
    // A manager that has just started may not know the service yet, so one answer is not enough.
    for (let misses = 0; misses < 2;) {
      await delay(REMOVAL_POLL_MS, undefined, { ref: false });
      const found = await this.#client
        .find(`/services/${encodeURIComponent(service)}`)
        .catch((error) => (isForbidden(error) ? Promise.reject(error) : 'unknown'));
      misses = found === undefined ? misses + 1 : 0;
    }
    throw refusedWith(404, `service ${service} was removed, so its ports are no longer forwarded`);
  }

  #find(): Promise<ChosenTask> {
    return this.#search.run(async () => {
      const task = await findRunningTask(this.#client, this.#target);
      if (this.#task !== undefined && this.#task.id !== task.id) this.#onChange(task);
      this.#task = task;
      return task;
    });
  }
}

const portsPath = ({ nodeId, id }: ChosenTask) =>
  `/shoal/v1/nodes/${nodeId}/tasks/${id}/ports` as const;

/** The task has ended or does not listen on the port, or its node has been removed. */
const isRefusedByNode = (error: unknown) => [404, 409].includes(refusalStatus(error));

/** The service lacks a task, or an agent cannot be reached. */
const mayPass = (error: unknown) => errorCode(error) === 'CLI_NO_TASK' || isAgentUnreachable(error);
