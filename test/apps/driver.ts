import { keepLabLogs, keepLog } from '../support/logs.ts';
import type { App } from './catalog.ts';
import { Cluster } from './cluster.ts';
import { formatResult, type Orchestrator, type Result, type Step } from './results.ts';
import { Trial } from './trial.ts';

type Log = (line: string) => void;

/** Takes the applications through all steps together, on one new cluster. */
export async function runApps(
  orchestrator: Orchestrator,
  apps: readonly App[],
  log: Log,
): Promise<Result[]> {
  if (apps.length === 0) return [];
  const cluster = new Cluster(orchestrator);
  try {
    await cluster.up(apps);
    log(`${orchestrator}: DOCKER_HOST=unix://${cluster.manager.swarmSocket}`);
    return await new Driver(cluster, apps, log).run();
  } finally {
    keepLabLogs(cluster.dir);
    await cluster.down();
  }
}

interface Disruption {
  begin(): Promise<unknown>;
  /** Resolves when the disruption has reached the application. */
  reach(trial: Trial, nodeId: string): Promise<unknown>;
  end(): Promise<unknown>;
}

class Driver {
  readonly #cluster: Cluster;
  readonly #log: Log;
  readonly #results: Result[] = [];
  /** An application leaves after its first failure, because later steps would only repeat it. */
  readonly #trials: Set<Trial>;

  constructor(cluster: Cluster, apps: readonly App[], log: Log) {
    this.#cluster = cluster;
    this.#log = log;
    this.#trials = new Set(apps.map((app) => new Trial(cluster, app)));
  }

  /** The updates follow the drain, so that they move stateless tasks back to the host before it restarts. */
  async run(): Promise<Result[]> {
    const cluster = this.#cluster;
    await this.#forEach((trial) => this.#measure(trial, 'deploy', () => trial.deploy()));
    await this.#disrupt('drain', {
      begin: () => cluster.setAvailability('drain'),
      reach: (trial, nodeId) => trial.untilEvacuated(nodeId),
      end: () => cluster.setAvailability('active'),
    });
    await this.#forEach(async (trial) => {
      await this.#measure(trial, 'good update', () => trial.goodUpdate());
      await this.#measure(trial, 'bad update', () => trial.badUpdate());
    });
    await this.#disrupt('host restart', {
      begin: () => cluster.target.powerOff(),
      reach: () => cluster.untilState(cluster.target, 'down'),
      end: () => cluster.target.powerOn(),
    });
    await this.#forEach(async (trial) => {
      if (trial.stack.app.fullRestart)
        await this.#measure(trial, 'full restart', () => trial.fullRestart());
    });
    return this.#results;
  }

  #forEach<Value>(action: (trial: Trial) => Promise<Value>): Promise<Value[]> {
    return Promise.all([...this.#trials].map(action));
  }

  /** The disruption ends when every application has been checked under it. */
  async #disrupt(step: Step, { begin, reach, end }: Disruption): Promise<void> {
    if (this.#trials.size === 0) return;
    const untilReady = () => this.#cluster.untilState(this.#cluster.target, 'ready');
    const nodeId = await untilReady();
    const before = await this.#forEach(async (trial) => ({
      trial,
      tasks: await trial.listTasks(nodeId),
    }));
    await begin();
    const checks = before.map(({ trial, tasks }) => ({
      trial,
      tasks,
      served: reach(trial, nodeId).then(() => trial.serves()),
    }));
    const ended = Promise.allSettled(checks.map(({ served }) => served))
      .then(end)
      .then(untilReady);
    await Promise.all(
      checks.map(({ trial, tasks, served }) =>
        this.#measure(trial, step, async () => {
          await ended;
          if (tasks.length === 0) throw new Error('the node had no task, so nothing was tested');
          await trial.untilHealthy();
          return served;
        }),
      ),
    );
  }

  async #measure(
    trial: Trial,
    step: Step,
    action: () => Promise<boolean | undefined>,
  ): Promise<void> {
    if (!this.#trials.has(trial)) return;
    const { orchestrator, manager } = this.#cluster;
    const app = trial.stack.app.name;
    const done = new AbortController();
    // A full restart removes the client too.
    if (step === 'full restart') done.abort();
    const probing = trial.client.probe(done.signal);
    const outcome = await action().then(
      (served) => ({ served, error: undefined }),
      (error: Error) => ({ served: undefined, error: error.message }),
    );
    done.abort();
    const result = { app, orchestrator, step, ...outcome, probes: await probing };
    this.#results.push(result);
    keepLog(`${orchestrator}-${app}-reads.log`, trial.client.failedProbes.splice(0).join('\n'));
    this.#log(`${orchestrator}: ${app}, ${step}: ${formatResult(result)} ${result.error ?? ''}`);
    if (result.error === undefined) return;
    this.#trials.delete(trial);
    keepLog(`${orchestrator}-${app}.log`, await trial.stack.describe());
    // A crash loop would take CPU time from the other applications.
    await manager.docker('stack', 'rm', app).catch((error: Error) => this.#log(error.message));
  }
}
