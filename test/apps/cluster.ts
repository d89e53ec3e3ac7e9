import { basename } from 'node:path';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { launch, type Running } from '../e2e/support/process.ts';
import { importCaddyImage } from '../support/caddy.ts';
import { makeTempDir } from '../support/cleanup/index.ts';
import { addNetns, deleteNetns } from '../support/netns.ts';
import { run } from '../support/run.ts';
import { until } from '../support/until.ts';
import { type App, listServices } from './catalog.ts';
import { GATEWAY, Host, START_TIMEOUT_MS } from './host.ts';
import { importStandIn, listImages } from './images.ts';
import type { Orchestrator } from './results.ts';

/** The upstream resolver replies NXDOMAIN, as a real one does for a stopped peer's name. A timeout would stall programs. */
const RESOLVER = `
  const socket = require('node:dgram').createSocket('udp4').bind(53, '${GATEWAY}');
  socket.on('message', (query, { port, address }) => {
    query.writeUInt16BE(0x8183, 2);
    socket.send(query, port, address, () => {});
  });`;

/** Three hosts on an isolated switch. */
export class Cluster {
  readonly orchestrator: Orchestrator;
  /** In memory, because engines and databases sync to disk often. */
  readonly dir = makeTempDir('shoal-apps-', '/dev/shm');
  readonly hosts: readonly Host[];
  /** Also runs the clients. */
  readonly manager: Host;
  /** The worker that is drained and restarted. */
  readonly target: Host;
  readonly #switch = basename(this.dir);
  #resolver: Running | undefined;

  constructor(orchestrator: Orchestrator) {
    this.orchestrator = orchestrator;
    const host = (number: number) => new Host(number, this.dir, this.#switch, orchestrator);
    this.manager = host(1);
    this.target = host(2);
    this.hosts = [this.manager, this.target, host(3)];
  }

  get api(): AgentClient {
    return new AgentClient(this.manager.swarmSocket);
  }

  async up(apps: readonly App[]): Promise<void> {
    addNetns(this.#switch);
    for (const line of [
      'link add br0 up address 02:00:00:00:00:fe type bridge',
      `address add ${GATEWAY}/24 dev br0`,
    ])
      run('ip', '-n', this.#switch, ...line.split(' '));
    this.#resolver = launch([
      'ip',
      'netns',
      'exec',
      this.#switch,
      process.execPath,
      '-e',
      RESOLVER,
    ]);
    await Promise.all(this.hosts.map((host) => host.powerOn()));

    const sockets = this.hosts.map((host) => host.engineSocket);
    await Promise.all(listImages(apps).map((image) => importStandIn(sockets, image)));
    const hasSite = listServices(apps).some(({ deploy }) => deploy?.labels?.['shoal.http.host']);
    if (hasSite && this.orchestrator === 'shoal')
      importCaddyImage(sockets, { image: 'caddy:2.11' });

    const { manager } = this;
    await manager.docker('swarm', 'init', '--advertise-addr', manager.address);
    const token = await manager.docker('swarm', 'join-token', '-q', 'worker');
    await Promise.all(
      this.hosts.slice(1).map(async (host) => {
        await host.docker('swarm', 'join', '--token', token, `${manager.address}:2377`);
        await this.untilState(host, 'ready');
        const label = host === this.target ? 'data=primary' : 'data=secondary';
        await manager.docker('node', 'update', '--label-add', label, host.name);
      }),
    );
  }

  async down(): Promise<void> {
    await Promise.all([...this.hosts.map((host) => host.powerOff()), this.#resolver?.stop()]);
    deleteNetns(this.#switch);
  }

  /** @returns The node's id. */
  untilState({ name }: Host, state: 'ready' | 'down'): Promise<string> {
    return until(
      `${name} is ${state}`,
      { timeoutMs: START_TIMEOUT_MS, pollMs: 500 },
      async () =>
        (await this.api.get('/nodes')).find(
          (node) => node.Description?.Hostname === name && node.Status.State === state,
        )?.ID,
    );
  }

  async setAvailability(availability: 'drain' | 'active'): Promise<void> {
    await this.manager.docker('node', 'update', '--availability', availability, this.target.name);
  }
}
