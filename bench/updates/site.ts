import { randomBytes } from 'node:crypto';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { scratch, TestLab } from '../../test/e2e/support/lab.ts';
import { must, run, start, type Teardown } from '../../test/e2e/support/process.ts';
import { buildRootfs } from '../../test/support/image.ts';
import { until } from '../../test/support/until.ts';
import { changeService, UPDATE_CONFIG, untilRunning } from '../services/swarm.ts';
import { type Observation, observeUpdate } from './client.ts';

const [MANAGER, SITE] = ['node1', 'node2'];
const SERVICE = 'till';
const PORT = 9000;
const REGISTRY_PORT = 5000;
const UPDATE_WAIT = { timeoutMs: 3_600_000, pollMs: 250 };

export interface SiteShape {
  /** Compressed, in one layer. */
  readonly imageBytes: number;
  readonly kbit: number;
}

interface ServiceJson {
  readonly UpdateStatus?: { readonly State: string; readonly StartedAt: string };
}

const templateOf = (Image: string) => ({
  ContainerSpec: { Image, Args: ['httpd', '-f', '-h', '/'], StopGracePeriod: 0 },
  Placement: { Constraints: [`node.hostname==${SITE}`] },
});

/** A manager with a registry, and a worker behind a slow link that runs one task with a host-mode port. */
export class Site {
  readonly #lab: TestLab;
  readonly #client: AgentClient;
  readonly #folder: string;
  readonly #shape: SiteShape;
  /** Pinned references, oldest first. */
  readonly #images: string[] = [];

  private constructor(lab: TestLab, folder: string, shape: SiteShape) {
    this.#lab = lab;
    this.#client = new AgentClient(lab.lab.node(MANAGER).socket);
    this.#folder = folder;
    this.#shape = shape;
  }

  static async open(t: Teardown, command: readonly string[], shape: SiteShape): Promise<Site> {
    const options = { nodes: 2, engine: 'docker', machineEngine: 'none', command } as const;
    const lab = await TestLab.up(t, options);
    const site = new Site(lab, scratch(t), shape);
    await site.#startRegistry(t);
    await site.pushNextImage();
    const { ID } = (await site.#client.call('POST', '/services/create', {
      Name: SERVICE,
      TaskTemplate: templateOf(site.#images[0] ?? ''),
      EndpointSpec: { Ports: [{ PublishedPort: PORT, TargetPort: 80, PublishMode: 'host' }] },
      UpdateConfig: UPDATE_CONFIG,
    })) as { readonly ID: string };
    await untilRunning(site.#client, ID, 1);
    const wire = lab.lab.node(MANAGER).netns.replace(/node1$/, 'wire');
    const limit = `tbf rate ${shape.kbit}kbit burst 16kb latency 100ms`.split(' ');
    await must(['tc', '-n', wire, 'qdisc', 'add', 'dev', `p-${SITE}`, 'root', ...limit]);
    return site;
  }

  /** The image shares no layer with an earlier one, and stays only in the registry. */
  async pushNextImage(): Promise<void> {
    const tar = join(this.#folder, 'root.tar');
    copyFileSync(buildRootfs(), tar);
    const paddingBytes = this.#shape.imageBytes - gzipSync(readFileSync(tar)).length;
    writeFileSync(join(this.#folder, 'model'), randomBytes(Math.max(paddingBytes, 16)));
    await must(['tar', '-C', this.#folder, '-rf', tar, 'model']);
    const name = `127.0.0.1:${REGISTRY_PORT}/${SERVICE}:${this.#images.length}`;
    const docker = (...args: string[]) =>
      must(['docker', '-H', `unix://${this.#lab.lab.engine(MANAGER).socket}`, ...args]);
    await docker('import', tar, name);
    this.#images.push(`${name}@${/sha256:[0-9a-f]{64}/.exec(await docker('push', name))}`);
    await docker('rmi', name);
  }

  updateToNextImage(): Promise<Observation> {
    return this.#update(this.#images.at(-1) ?? '');
  }

  /** The site has this image already. */
  updateToFirstImage(): Promise<Observation> {
    return this.#update(this.#images[0] ?? '');
  }

  async #update(image: string): Promise<Observation> {
    const readStatus = async () =>
      ((await this.#client.call('GET', `/services/${SERVICE}`)) as ServiceJson).UpdateStatus;
    const earlier = await readStatus();
    return observeUpdate(this.#lab, SITE, PORT, async () => {
      await changeService(this.#client, SERVICE, (spec) => ({
        ...spec,
        TaskTemplate: templateOf(image),
      }));
      await until('the update completes', UPDATE_WAIT, async () => {
        const status = await readStatus();
        if (status?.State === 'paused') throw new Error(`the update to ${image} has failed`);
        return status?.State === 'completed' && status.StartedAt !== earlier?.StartedAt;
      });
    });
  }

  /** Engines accept plain HTTP only on loopback, so the site has a relay there. */
  async #startRegistry(t: Teardown): Promise<void> {
    const { lab } = this.#lab;
    const path = join(this.#folder, 'registry.yml');
    const config = {
      version: '0.1',
      log: { level: 'error', accesslog: { disabled: true } },
      storage: { filesystem: { rootdirectory: this.#folder } },
      http: { addr: `:${REGISTRY_PORT}`, secret: 'bench' },
    };
    writeFileSync(path, JSON.stringify(config));
    const options = { env: { NODE_OPTIONS: '' } };
    start(t, lab.commandIn(MANAGER, ['docker-registry', 'serve', path]), options);
    const relay = `net.createServer((client) => {
      const server = net.connect(${REGISTRY_PORT}, '${this.#lab.address(MANAGER)}');
      stream.pipeline(client, server, client, () => {});
    }).listen(${REGISTRY_PORT}, '127.0.0.1')`;
    start(t, lab.commandIn(SITE, [process.execPath, '-e', relay]), options);
    const probe = ['busybox', 'wget', '-qO-', `http://127.0.0.1:${REGISTRY_PORT}/v2/`];
    await until(
      'the registry responds',
      30_000,
      async () => (await run(lab.commandIn(SITE, probe))).code === 0,
    );
  }
}
