import { randomBytes } from 'node:crypto';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { shoalArgv } from '../e2e/support/lab.ts';
import { execute, type Finished, outputOf } from '../support/run.ts';
import { until } from '../support/until.ts';
import type { App, Compose, Release } from './catalog.ts';
import type { Cluster } from './cluster.ts';
import { CLIENT_IMAGE, PROGRAM_MOUNTS } from './images.ts';

/** Both orchestrators get this long to converge. */
export const CONVERGE_TIMEOUT_MS = 600_000;
const DEPLOY_TIMEOUT_MS = 2 * CONVERGE_TIMEOUT_MS;
const WAIT_FLAGS = ['--wait', '--wait-timeout', `${CONVERGE_TIMEOUT_MS / 1_000}`];

interface Task {
  readonly ID: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly DesiredState: string;
  readonly Status: { readonly State: string; readonly ContainerStatus?: { ContainerID: string } };
}

interface Service {
  readonly ID: string;
  readonly Spec: { readonly Name: string; readonly Mode: { Replicated?: { Replicas: number } } };
  readonly UpdateStatus?: { readonly State?: string };
}

export interface ServiceState {
  /** Without the stack's prefix. */
  readonly name: string;
  readonly replicas: number;
  readonly updateState: string;
  readonly running: readonly Task[];
}

/** One application on one cluster. */
export class Stack {
  readonly app: App;
  readonly #cluster: Cluster;
  readonly #dir: string;

  constructor(cluster: Cluster, app: App) {
    this.app = app;
    this.#cluster = cluster;
    this.#dir = join(cluster.dir, app.name);
    cpSync(app.dir, this.#dir, { recursive: true });
  }

  async createSecrets(): Promise<void> {
    for (const name of Object.keys(this.app.releases.first.secrets ?? {}))
      await outputOf(this.#cluster.manager.argv('docker', 'secret', 'create', name, '-'), {
        input: `${randomBytes(16).toString('hex')}\n`,
      });
  }

  /** Deploys with the orchestrator's own CLI. Only Shoal's waits for the outcome. */
  deploy(release: Release): Promise<Finished> {
    const { manager, orchestrator } = this.#cluster;
    const file = join(this.#dir, `${release}.yml`);
    writeFileSync(file, JSON.stringify(this.#adapt(this.app.releases[release]), undefined, 2));
    const args = ['stack', 'deploy', '--resolve-image', 'never', '-c', file, this.app.name];
    const argv =
      orchestrator === 'shoal' ? [...shoalArgv, ...args, ...WAIT_FLAGS] : ['docker', ...args];
    return execute(manager.argv(...argv), { timeoutMs: DEPLOY_TIMEOUT_MS });
  }

  /** Resolves when no host has a running container or a network of the stack. */
  async remove(): Promise<void> {
    const { manager, hosts } = this.#cluster;
    await manager.docker('stack', 'rm', this.app.name);
    const filter = ['-q', '--filter', `label=com.docker.stack.namespace=${this.app.name}`];
    for (const host of hosts)
      for (const kind of ['container', 'network'])
        await until(
          `${host.name} has no ${kind} of the stack`,
          { timeoutMs: CONVERGE_TIMEOUT_MS, pollMs: 1_000 },
          async () => (await host.docker(kind, 'ls', ...filter)) === '',
        );
  }

  /** Adds the client and the stand-ins' mounts. Docker also gets `dnsrr`, so that it needs no IPVS. */
  #adapt(compose: Compose): Compose {
    const mode = this.#cluster.orchestrator === 'docker' ? { endpoint_mode: 'dnsrr' } : {};
    const all: Compose['services'] = {
      ...compose.services,
      client: {
        image: CLIENT_IMAGE,
        secrets: Object.keys(compose.secrets ?? {}),
        deploy: { placement: { constraints: ['node.role == manager'] } },
      },
    };
    const services = Object.entries(all).map(([name, { volumes = [], deploy, ...rest }]) => [
      name,
      { ...rest, volumes: [...volumes, ...PROGRAM_MOUNTS], deploy: { ...deploy, ...mode } },
    ]);
    return { ...compose, services: Object.fromEntries(services) };
  }

  async listServices(): Promise<ServiceState[]> {
    const { api, hosts } = this.#cluster;
    const filters = { label: { [`com.docker.stack.namespace=${this.app.name}`]: true } };
    const query = `?filters=${encodeURIComponent(JSON.stringify(filters))}`;
    const services = (await api.call('GET', `/services${query}`)) as Service[];
    const tasks = (await api.call('GET', `/tasks${query}`)) as Task[];
    return services.map(({ ID, Spec, UpdateStatus }) => ({
      name: Spec.Name.slice(this.app.name.length + 1),
      replicas: Spec.Mode.Replicated?.Replicas ?? hosts.length,
      updateState: UpdateStatus?.State ?? 'none',
      running: tasks.filter((task) => task.ServiceID === ID && task.Status.State === 'running'),
    }));
  }

  /** Returns the prefix that runs a command in the client's container. It costs far less CPU time than `docker exec`. */
  async enterClient(): Promise<string[]> {
    const { manager } = this.#cluster;
    const client = (await this.listServices()).find(({ name }) => name === 'client');
    const id = client?.running[0]?.Status.ContainerStatus?.ContainerID;
    if (id === undefined) throw new Error('the client is not running');
    const container = await new AgentClient(manager.engineSocket).call(
      'GET',
      `/containers/${id}/json`,
    );
    const { Pid } = (container as { State: { Pid: number } }).State;
    return manager.argv('nsenter', '-t', `${Pid}`, '-n', '-m', '-u', '-p', '/usr/bin/env', '-i');
  }

  /** Returns the tasks and the ends of their logs. */
  async describe(): Promise<string> {
    const { name, releases } = this.app;
    const logs = Object.keys(releases.first.services).map(
      (service) => `service logs --timestamps --tail 60 ${name}_${service}`,
    );
    const outputs = await Promise.all(
      [...logs, `stack ps --no-trunc ${name}`].map((line) =>
        execute(this.#cluster.manager.argv('timeout', '20', 'docker', ...line.split(' '))),
      ),
    );
    return outputs.map(({ stdout, stderr }) => stdout + stderr).join('\n');
  }
}
