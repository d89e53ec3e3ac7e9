import { setTimeout as delay } from 'node:timers/promises';
import type { PortItem } from '../../api/index.js';
import type { AgentClient } from '../agent-client.js';
import { specError } from '../error.js';
import { poll, type WaitOptions, waitConverged } from '../stack/wait.js';
import { SwarmApi } from '../swarm-api.js';
import type { Spec } from './inventory.js';
import { activated, completed, isMoved, moved, type Pending, staged } from './staging.js';

/** Docker's default of `--update-monitor`. */
const MONITOR_NS = 5e9;
const WRITE_ATTEMPTS_MAX = 10;
/** A task in one of these states has a process, or may get one at any moment. */
const ACTIVE_STATES = ['assigned', 'accepted', 'preparing', 'ready', 'starting', 'running'];

/** Moves one imported service from Docker's swarm to this one. Every step can be repeated. */
export class Cutover {
  readonly #docker: SwarmApi;
  readonly #here: SwarmApi;
  readonly #client: AgentClient;
  readonly #name: string;
  readonly #pending: Pending;
  readonly #wait: WaitOptions;

  constructor(
    docker: AgentClient,
    here: AgentClient,
    name: string,
    pending: Pending,
    wait: WaitOptions,
  ) {
    this.#docker = new SwarmApi(docker);
    this.#here = new SwarmApi(here);
    this.#client = here;
    this.#name = name;
    this.#pending = pending;
    this.#wait = wait;
  }

  /** @throws CliError, after returning the service to Docker if possible. */
  async run(): Promise<void> {
    const { isExclusive, ports } = this.#pending;
    try {
      if (isExclusive) {
        await this.#release();
        await this.#waitStopped(this.#docker, 'in Docker', this.#wait);
      }
      await this.#start();
      // Docker's copy keeps running for the services that are still there.
      if (ports.length > 0) await this.#release();
      await this.#waitListening();
    } catch (error) {
      const cause = this.#wait.signal.aborted ? 'interrupted' : (error as Error).message;
      const outcome = await this.#undo().then(
        () => 'it stays in Docker',
        ({ message }) => `returning it to Docker failed too (${message}): repeat the command`,
      );
      throw specError(`cutover of ${this.#name} failed`, `${cause}; ${outcome}`);
    }
    await this.#change(this.#here, completed);
    this.#wait.print(`${this.#name}: moved`);
  }

  #release(): Promise<void> {
    return this.#change(this.#docker, (spec) =>
      isMoved(spec) ? spec : moved(spec, this.#pending),
    );
  }

  /** Resolves when the tasks have run for the time that an update of the service is monitored. */
  async #start(): Promise<void> {
    await this.#change(this.#here, (spec) => activated(spec, this.#pending));
    await waitConverged(this.#here, this.#name, this.#wait, 'update');
    const ended = async () => {
      const tasks = await this.#here.tasks({ service: [this.#name] });
      return tasks.filter(({ Status }) => ['failed', 'rejected'].includes(Status.State));
    };
    const earlier = new Set((await ended()).map(({ ID }) => ID));
    const { UpdateConfig }: Spec = (await this.#here.service(this.#name)).Spec;
    await delay((UpdateConfig?.Monitor || MONITOR_NS) / 1e6, undefined, {
      signal: this.#wait.signal,
    });
    const failed = (await ended()).find(({ ID }) => !earlier.has(ID));
    if (failed !== undefined) throw specError('a task failed', failed.Status.Err ?? failed.ID);
    // A task may also have failed just before `earlier` was read.
    await waitConverged(
      this.#here,
      this.#name,
      { ...this.#wait, timeoutMs: 0, print: () => {} },
      'update',
    );
  }

  async #waitStopped(api: SwarmApi, where: string, wait: WaitOptions): Promise<void> {
    await poll(wait, async () => {
      const tasks = await api.tasks({ service: [this.#name] });
      const { length } = tasks.filter(({ Status }) => ACTIVE_STATES.includes(Status.State));
      return length === 0
        ? { text: `${this.#name}: stopped ${where}`, result: true }
        : { text: `${this.#name}: ${length} still running ${where}` };
    });
  }

  /** On a shared host the agent can bind a port only after dockerd has closed it. */
  async #waitListening(): Promise<void> {
    const wanted = this.#pending.ports
      .filter(({ PublishMode }) => PublishMode !== 'host')
      .map(({ Protocol, PublishedPort }) => `${Protocol}/${PublishedPort}`);
    await poll(this.#wait, async () => {
      const items = (await this.#client.call('GET', '/shoal/v1/ports')) as PortItem[];
      const closed = wanted.filter(
        (key) => !items.some(({ port, openAt }) => port === key && openAt.length > 0),
      );
      return closed.length === 0
        ? { text: '', result: true }
        : { text: `${this.#name}: ${closed.join(', ')} not open on this node` };
    });
  }

  async #undo(): Promise<void> {
    await this.#change(this.#here, (spec) => staged(spec, this.#pending));
    const wait = { ...this.#wait, signal: new AbortController().signal };
    if (this.#pending.isExclusive) await this.#waitStopped(this.#here, 'here', wait);
    await retryingConflicts(async () => {
      const service = await this.#docker.service(this.#name);
      if (isMoved(service.Spec)) await this.#docker.rollbackService(service);
    });
  }

  #change(api: SwarmApi, change: (spec: Spec) => Spec): Promise<void> {
    return retryingConflicts(async () => {
      const service = await api.service(this.#name);
      const spec = change(service.Spec);
      if (spec !== service.Spec) await api.updateService(service, spec);
    });
  }
}

/** The orchestrator changes the version of a service too. */
async function retryingConflicts(write: () => Promise<void>): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await write();
    } catch (error) {
      if (attempt === WRITE_ATTEMPTS_MAX || !/out of sequence/.test(String(error))) throw error;
    }
  }
}
