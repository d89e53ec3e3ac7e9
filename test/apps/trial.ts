import { until, WaitTimeout } from '../support/until.ts';
import type { App, Release } from './catalog.ts';
import { Client } from './client.ts';
import type { Cluster } from './cluster.ts';
import { CONVERGE_TIMEOUT_MS, type ServiceState, Stack } from './stack.ts';

const CLIENT_TIMEOUT_MS = 300_000;
/** An application without redundancy is expected to be down, so a longer wait would only cost time. */
const SINGLE_TIMEOUT_MS = 5_000;
const POLL_MS = 1_500;
const STOPPED_STATES = ['paused', 'rollback_paused', 'rollback_completed'];

async function retry(what: string, timeoutMs: number, action: () => Promise<void>): Promise<void> {
  let reason = '';
  await until(what, { timeoutMs, pollMs: POLL_MS, explain: () => reason }, () =>
    action().then(
      () => true,
      (error: Error) => {
        reason = error.message;
        return false;
      },
    ),
  );
}

const isConverged = ({ replicas, running, updateState }: ServiceState): boolean =>
  running.length === replicas &&
  running.every((task) => task.DesiredState === 'running') &&
  !['updating', 'rollback_started'].includes(updateState);

/** The actions and checks for one application. Each throws if the application or the orchestrator fails. */
export class Trial {
  readonly stack: Stack;
  readonly client: Client;
  readonly #cluster: Cluster;

  constructor(cluster: Cluster, app: App) {
    this.#cluster = cluster;
    this.stack = new Stack(cluster, app);
    this.client = new Client(this.stack);
  }

  async deploy(): Promise<undefined> {
    await this.stack.createSecrets();
    await this.#deploy('first', 0);
    await this.untilHealthy();
  }

  async goodUpdate(): Promise<undefined> {
    const { goodUpdate } = this.stack.app;
    const old = await this.listTasks();
    await this.#deploy('good', 0);
    await this.#untilAll('the update has completed', ({ name, updateState, running }) => {
      if (STOPPED_STATES.includes(updateState))
        throw new Error(`the update of ${name} is ${updateState}`);
      const isReplaced = running.every(({ ID }) => !old.includes(ID));
      return !(name in goodUpdate) || (updateState === 'completed' && isReplaced);
    });
    this.client.release = 2;
    await this.untilHealthy();
  }

  /** The orchestrator must stop the update, and the previous file must repair it. @returns The result of `serves`. */
  async badUpdate(): Promise<boolean> {
    const { badUpdate } = this.stack.app;
    await this.#deploy('bad', this.#cluster.orchestrator === 'shoal' ? 1 : 0);
    await this.#untilAll('the update has stopped', ({ name, updateState }) => {
      if (!(name in badUpdate)) return true;
      if (updateState === 'completed') throw new Error(`the bad update of ${name} has completed`);
      return STOPPED_STATES.includes(updateState);
    });
    const served = await this.serves();
    await this.#deploy('good', 0);
    await this.untilHealthy();
    return served;
  }

  /** Removes the stack with its network, and deploys it again on the same volumes. */
  async fullRestart(): Promise<undefined> {
    await this.stack.remove();
    this.client.reconnect();
    await this.#deploy('good', 0);
    await this.untilHealthy();
  }

  /** Returns the ids of the running tasks, optionally of one node. */
  async listTasks(nodeId?: string): Promise<string[]> {
    return (await this.stack.listServices())
      .flatMap(({ running }) => running)
      .filter(({ NodeID }) => nodeId === undefined || NodeID === nodeId)
      .map(({ ID }) => ID);
  }

  untilEvacuated(nodeId: string): Promise<void> {
    return this.#untilAll('the node has no tasks', ({ running }) =>
      running.every(({ NodeID }) => NodeID !== nodeId),
    );
  }

  /** Returns whether the application accepts a write and has all earlier ones. */
  async serves(): Promise<boolean> {
    try {
      await this.#writeAndRead(this.stack.app.redundant ? CLIENT_TIMEOUT_MS : SINGLE_TIMEOUT_MS);
      return true;
    } catch (error) {
      if (error instanceof WaitTimeout) return false;
      throw error;
    }
  }

  async untilHealthy(): Promise<void> {
    await this.#untilAll('all replicas are running', isConverged);
    await this.#writeAndRead(CLIENT_TIMEOUT_MS);
    await retry('all members are healthy', CLIENT_TIMEOUT_MS, () => this.client.verify());
  }

  async #writeAndRead(timeoutMs: number): Promise<void> {
    await retry('a write succeeds', timeoutMs, () => this.client.write());
    await retry('all writes are readable', timeoutMs, () => this.client.readAll());
  }

  async #deploy(release: Release, expectedCode: number): Promise<void> {
    const { code, stdout, stderr } = await this.stack.deploy(release);
    if (code !== expectedCode)
      throw new Error(
        `deploying the ${release} release exited with ${code}: ${(stdout + stderr).slice(-2_000)}`,
      );
  }

  async #untilAll(what: string, holds: (service: ServiceState) => boolean): Promise<void> {
    let pending: readonly ServiceState[] = [];
    const explain = () =>
      pending
        .map(
          (one) => `${one.name} ${one.running.length}/${one.replicas}, update ${one.updateState}`,
        )
        .join('; ');
    await until(what, { timeoutMs: CONVERGE_TIMEOUT_MS, pollMs: POLL_MS, explain }, async () => {
      pending = (await this.stack.listServices()).filter((service) => !holds(service));
      return pending.length === 0;
    });
  }
}
