/** The checker is a client of every PostgreSQL that an engine lists, whether the swarm knows it or not. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import type { TestEngine } from '../../support/engine.ts';
import { bodyOf, call } from '../api.ts';

const LOOK_MS = 250;
const WRITE_MS = 50;
const READ_ALL = `set client_min_messages = error;
create table if not exists orders (id int primary key);
select string_agg(id::text, ',') from orders;\n`;

export interface Server {
  readonly id: string;
  readonly node: string;
  readonly service: string;
  readonly volume: string | undefined;
}

interface ContainerJson {
  readonly Id: string;
  readonly Labels: Readonly<Record<string, string>>;
  readonly Mounts: readonly { readonly Name?: string; readonly Destination: string }[];
}

export class Checker {
  readonly faults = new Set<string>();
  readonly acknowledged: number[] = [];
  /** The operator has named these new volumes in the file. The client writes no rows to them, and expects none. */
  readonly freshVolumes = new Set<string | undefined>();
  /** The server that has acknowledged the last row. */
  last: Server | undefined;
  readonly #engines: ReadonlyMap<string, TestEngine>;
  readonly #psql: string;
  readonly #sessions = new Map<string, () => void>();
  readonly #watching: Promise<void>;
  #isStopped = false;
  #nextId = 1;

  constructor(engines: ReadonlyMap<string, TestEngine>, psql: string) {
    this.#engines = engines;
    this.#psql = psql;
    this.#watching = this.#watch();
  }

  async listServers(): Promise<Server[]> {
    const lists = [...this.#engines].map(async ([node, { socket }]) => {
      const all = bodyOf<ContainerJson[]>(await call(socket, 'GET', '/containers/json')) ?? [];
      return all.map(({ Id: id, Labels, Mounts }) => ({
        id,
        node,
        service: Labels['com.docker.swarm.service.name'] ?? '',
        volume: Mounts.find(({ Destination }) => Destination === '/data')?.Name,
      }));
    });
    // The container that holds a task's network has no volume.
    return (await Promise.all(lists)).flat().filter(({ volume }) => volume !== undefined);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#watching;
    for (const end of this.#sessions.values()) end();
  }

  async #watch(): Promise<void> {
    for (; !this.#isStopped; await delay(LOOK_MS)) {
      const servers = await this.listServers();
      for (const server of servers) {
        const { id, node, volume } = server;
        if (servers.some((one) => one.id !== id && one.node === node && one.volume === volume))
          this.faults.add(`two servers run on ${volume} of ${node}`);
        if (!this.#sessions.has(id) && !this.freshVolumes.has(volume)) this.#connect(server);
      }
    }
  }

  /** Reads all rows, and then writes one after the other until the connection ends. */
  #connect(server: Server): void {
    const expected = [...this.acknowledged];
    const child = spawn(
      'docker',
      [
        ...['-H', `unix://${this.#engines.get(server.node)?.socket}`, 'exec', '-i', server.id],
        ...[this.#psql, '-h', '/tmp', '-U', 'app', '-qAt', '-v', 'ON_ERROR_STOP=1', 'postgres'],
      ],
      { stdio: ['pipe', 'pipe', 'ignore'] },
    );
    this.#sessions.set(server.id, () => child.kill('SIGKILL'));
    child.once('close', () => this.#sessions.delete(server.id));
    child.stdin.on('error', () => {}).write(READ_ALL);
    let sent: number | undefined;
    createInterface({ input: child.stdout }).on('line', (line) => {
      // The docker CLI prints some of its own errors here.
      if (!/^[\d,]*$/.test(line)) return;
      if (sent === undefined) {
        const found = new Set(line.split(',').map(Number));
        const { length } = expected.filter((id) => !found.has(id));
        if (length > 0)
          this.faults.add(
            `${server.service} on ${server.node} lacks ${length} of ${expected.length} acknowledged rows`,
          );
      } else if (line === `${sent}`) {
        this.acknowledged.push(sent);
        this.last = server;
      } else return;
      sent = this.#nextId++;
      const insert = `insert into orders values (${sent}) returning id;\n`;
      setTimeout(() => child.stdin.write(insert), WRITE_MS);
    });
  }
}
