import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import dns from 'dns-packet';
import { openUdpInNetns } from '../../../src/dataplane/io/netns.ts';
import { until } from '../../support/until.ts';
import type { TestLab } from './lab.ts';
import type { Netns } from './netns.ts';
import { EVENT_TIMEOUT_MS, run } from './process.ts';

const DNS_RETRY_MS = 5_000;

/** Detects failures within a second. The long timeout avoids false ones on a busy machine. */
const CHECK = [
  ...['--label', 'shoal.check=http', '--label', 'shoal.check.path=/health'],
  ...['--label', 'shoal.check.port=80', '--label', 'shoal.check.interval=300ms'],
  ...['--label', 'shoal.check.timeout=5s', '--label', 'shoal.check.fall=2'],
];

/** Responds with its slot and a random id of the process, even while its health check fails. */
const SERVER = `let isHealthy = true;
const run = Math.random().toString(36).slice(2);
require('http').createServer((request, response) => {
  if (request.url === '/exit') process.exit(1);
  if (request.url === '/fail' || request.url === '/recover') isHealthy = request.url === '/recover';
  response.statusCode = request.url === '/health' && !isHealthy ? 500 : 200;
  response.setHeader('Connection', 'close');
  response.end(process.env.SLOT + ' ' + run + '\\n');
}).listen(80)`;

/** CLI arguments that create a service of three host tasks with a health check. */
export function checkedService(name: string, ...more: readonly string[]): readonly string[] {
  return [
    ...['service', 'create', '--detach', '--name', name, '--replicas', '3'],
    ...[
      '--env',
      'SLOT={{.Task.Slot}}',
      ...CHECK,
      ...more,
      '--user=root',
      'host',
      process.execPath,
      '-e',
      SERVER,
    ],
  ];
}

const lines = (text: string) => text.split('\n').filter(Boolean);
const slotsOf = (responses: readonly string[]) =>
  [...new Set(responses.map((response) => response.split(' ')[0] ?? ''))].sort().join('');

/**
 * Finds the tasks of a checked service that clients reach through ports, VIPs and names. Results are the slots in order,
 * such as `123`.
 */
export class ServiceProbe {
  readonly #lab: TestLab;
  readonly #client: Netns;
  #queries = 0;

  /** @param client Attached to the network of the services. */
  constructor(lab: TestLab, client: Netns) {
    this.#lab = lab;
    this.#client = client;
  }

  /** Queries the client's resolver. @returns The sorted addresses, or the targets of SRV records. */
  async dig(name: string, type: 'A' | 'SRV' = 'A'): Promise<readonly string[]> {
    // These sockets have SO_REUSEADDR, so concurrent queries could share a port: each gets its own loopback address.
    const fd = openUdpInNetns(this.#client.path, `127.0.1.${1 + (this.#queries++ % 250)}`, 0);
    const socket = createSocket('udp4').bind({ fd });
    const query = dns.encode({
      type: 'query',
      flags: dns.RECURSION_DESIRED,
      questions: [{ name, type }],
    });
    const send = () => socket.send(query, 53, '127.0.0.11');
    const retries = setInterval(send, DNS_RETRY_MS);
    try {
      send();
      const [response] = await once(socket, 'message', {
        signal: AbortSignal.timeout(3 * DNS_RETRY_MS),
      });
      const { answers = [] } = dns.decode(response);
      return answers
        .flatMap((record) =>
          record.type === 'SRV' ? record.data.target : record.type === 'A' ? record.data : [],
        )
        .sort();
    } finally {
      clearInterval(retries);
      socket.close();
    }
  }

  async #addressOf(name: string): Promise<string> {
    return (await this.dig(name))[0] ?? '';
  }

  /** Sends a request to one task, such as `web.2`. @returns Slot and process id. */
  async request(task: string, path: string): Promise<string> {
    const url = `${await this.#addressOf(task)}${path}`;
    const { stdout } = await this.#client.run(['curl', '-sS', '--max-time', '10', url]);
    return stdout.trim();
  }

  /** Opens `count` connections to a published port. */
  async byPort(node: string, port: number, count: number): Promise<string> {
    const argv = this.#lab.lab.commandIn(node, curl(`127.0.0.1:${port}`, count));
    return slotsOf(lines((await run(argv)).stdout));
  }

  async byVip(service: string, count: number): Promise<string> {
    const vip = await this.#addressOf(service);
    return slotsOf(lines((await this.#client.run(curl(vip, count))).stdout));
  }

  /** Resolves `name` to tasks of `service`. */
  async byName(name: string, service: string): Promise<string> {
    const [found, ...tasks] = await Promise.all([
      this.dig(name),
      ...[1, 2, 3].map((slot) => this.#addressOf(`${service}.${slot}`)),
    ]);
    return slotsOf(found.map((address) => String(tasks.indexOf(address) + 1)));
  }

  async bySrv(name: string): Promise<string> {
    const targets = await this.dig(name, 'SRV');
    return slotsOf(targets.map((target) => /\.(\d)\./.exec(target)?.[1] ?? target));
  }
}

const curl = (host: string, count: number) =>
  ['curl', '-sS', '--max-time', '5', `http://${host}/?[1-${count}]`] as const;

/** Slots reached, by the name of the port, VIP or DNS name. */
export type Probes = Readonly<Record<string, Promise<string>>>;

export async function resultsOf(probes: Probes): Promise<Readonly<Record<string, string>>> {
  const all = Object.entries(probes).map(async ([name, slots]) => [name, await slots] as const);
  return Object.fromEntries(await Promise.all(all));
}

/** Waits until all probes reach exactly these slots. @returns Elapsed ms. */
export async function untilReached(slots: string, probe: () => Probes): Promise<number> {
  const startMs = performance.now();
  let last: Readonly<Record<string, string>> = {};
  await until(`all probes reach ${slots}`, EVENT_TIMEOUT_MS, async () => {
    last = await resultsOf(probe());
    return Object.values(last).every((reached) => reached === slots);
  }).catch((error) => {
    throw new Error(`${error.message}: ${JSON.stringify(last)}`);
  });
  return Math.round(performance.now() - startMs);
}
