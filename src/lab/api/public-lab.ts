import { AgentError } from '../../base/error.ts';
import { AgentClient, isNotFound } from '../../cli/client/agent-client.ts';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { ignoreCliError, usage } from '../../cli/error.ts';
import { findRunningTask } from '../../cli/service/running-task.ts';
import { isHostImage } from '../../model/host-image.ts';
import { labStateError } from '../state.ts';
import {
  deployArguments,
  execArguments,
  healArguments,
  injectArguments,
  parseArguments,
  startArguments,
} from './arguments.ts';
import type { CommandOptions } from './command-io.ts';
import { firstResponse } from './first-response.ts';
import { LabFaults } from './lab-faults.ts';
import type { RunOptions } from './subprocess.ts';
import { execInTask } from './task-exec.ts';
import { TemporaryLab } from './temporary-lab.ts';
import { type Lab, LabError, type LabErrorCode, type LabNode, type LabOptions } from './types.ts';

const REQUEST_TIMEOUT_MS = 20_000;

/** Implements the public interface: validates arguments, resolves names, and translates errors. */
export class PublicLab implements Lab {
  readonly nodes: readonly LabNode[];
  readonly #lab: TemporaryLab;
  readonly #managers: readonly LabNode[];
  readonly #hasEngine: boolean;
  readonly #faults: LabFaults;
  /** The stack of the latest deployment, whose services can be named without its prefix. */
  #stack: string | undefined;

  private constructor(lab: TemporaryLab, managers: number, hasEngine: boolean) {
    this.#hasEngine = hasEngine;
    this.nodes = lab.nodes.map((node) => ({ ...node }));
    this.#lab = lab;
    this.#managers = lab.nodes.slice(0, managers);
    this.#faults = new LabFaults(lab, this.#managers);
  }

  static async start(given: LabOptions): Promise<Lab> {
    const { options } = parseArguments(startArguments, { options: given });
    try {
      return new PublicLab(
        await TemporaryLab.start(options),
        options.managers,
        Boolean(options.engine),
      );
    } catch (error) {
      throw translate('LAB_START_FAILED', error);
    }
  }

  readonly deploy: Lab['deploy'] = (files, options = {}) =>
    this.#call('LAB_DEPLOY_FAILED', () => {
      const args = parseArguments(deployArguments, { files, options });
      this.#stack = args.options.stack;
      const guard = this.#hasEngine ? {} : this.#abortOnContainers(this.#stack);
      return this.#lab.deploy(args.files, this.#stack, { ...args.options, ...guard });
    });

  readonly exec: Lab['exec'] = (target, command, options = {}) =>
    this.#call('LAB_EXEC_FAILED', () => {
      const args = parseArguments(execArguments, { target, command, options });
      const [, task] = /^(?:service|task):(.+)$/.exec(target) ?? [];
      if (task !== undefined) return this.#execInTask(task, args.command, args.options);
      const names = this.#lab.nodes.map(({ name }) => name);
      if (names.includes(target)) return this.#lab.run(target, args.command, args.options);
      throw usage(
        `unknown target '${target}': use service:NAME, task:NAME.SLOT or one of ${names.join(', ')}`,
      );
    });

  readonly inject: Lab['inject'] = (...faults) =>
    this.#call('LAB_INJECT_FAILED', () =>
      this.#faults.inject(parseArguments(injectArguments, { faults }).faults, this.#stack),
    );

  readonly heal: Lab['heal'] = (options = {}) =>
    this.#call('LAB_HEAL_FAILED', () =>
      this.#faults.heal(parseArguments(healArguments, { options }).options.timeoutMs),
    );

  readonly dispose = (): Promise<void> =>
    this.#lab.dispose().catch((error) => {
      throw translate('LAB_DISPOSE_FAILED', error);
    });

  [Symbol.asyncDispose](): Promise<void> {
    return this.dispose();
  }

  /** Without engines, a deployment of containers would wait for a suitable node until its timeout. */
  #abortOnContainers(stack: string): RunOptions {
    const stop = new AbortController();
    const api = new SwarmApi(
      new AgentClient(this.#lab.node().socket, REQUEST_TIMEOUT_MS, this.#lab.signal),
    );
    const startMs = Date.now();
    const check = async () => {
      // An earlier deployment may have left such a service behind.
      const blocked = (await api.services(stack)).find(
        ({ Spec, UpdatedAt = '' }) =>
          Date.parse(UpdatedAt) >= startMs &&
          Spec.Mode.Replicated?.Replicas !== 0 &&
          !isHostImage(Spec.TaskTemplate.ContainerSpec.Image),
      );
      if (blocked)
        stop.abort(
          labStateError(
            `${blocked.Spec.Name} needs a container engine: start the lab with { engine: true }`,
          ),
        );
    };
    return { signal: stop.signal, onProgress: () => void check().catch(ignoreCliError) };
  }

  /** A manager finds the task, but the command goes to the task's own node, so that no fault is in its way. */
  async #execInTask(name: string, command: readonly string[], options: CommandOptions) {
    const { signal } = this.#lab;
    const { result: task } = await firstResponse(this.#managers, signal, (manager) =>
      this.#findTask(manager, name),
    );
    const client = new AgentClient(
      this.#lab.node(task.hostname).socket,
      REQUEST_TIMEOUT_MS,
      signal,
    );
    return execInTask(client, task, command, { ...options, signal });
  }

  async #findTask(manager: AgentClient, name: string) {
    try {
      if (this.#stack !== undefined)
        return await findRunningTask(manager, `${this.#stack}_${name}`);
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
    return findRunningTask(manager, name);
  }

  async #call<Result>(code: LabErrorCode, work: () => Promise<Result>): Promise<Result> {
    const { signal } = this.#lab;
    try {
      signal.throwIfAborted();
      return await work();
    } catch (error) {
      throw signal.aborted ? translate('LAB_DISPOSED', signal.reason) : translate(code, error);
    }
  }
}

/** Bugs and the reason of the caller's abort signal pass through. */
function translate(code: LabErrorCode, error: unknown): unknown {
  const isExpected = error instanceof AgentError || (error instanceof Error && 'syscall' in error);
  if (!isExpected) return error;
  const isUsage = error instanceof AgentError && error.code === 'CLI_USAGE';
  return new LabError(isUsage ? 'LAB_INVALID_ARGUMENT' : code, error.message, { cause: error });
}
