import { setTimeout as delay } from 'node:timers/promises';
import { progress } from '../../test/support/command-line.ts';
import { busySeconds, rssBytesOf, schedulerNanosOf } from '../../test/support/proc.ts';
import { startIn } from '../../test/support/run.ts';
import type { Hosts } from './hosts.ts';
import { FIRST_QUERY_SOURCE } from './mesh.ts';
import type { ProxyPath } from './paths.ts';

/** Results of one round on one path; NaN if a measurement does not apply or failed. */
export interface Round {
  /** One request per connection, closed by the backend. */
  newConnections: number;
  keepAlive: number;
  bulk1: number;
  bulk4: number;
  /**
   * Requests come at a fixed rate over kept connections. The time counts from when a request was due to its response.
   */
  latencyP50: number;
  latencyP99: number;
  /** Connections come at a fixed rate. The time counts from when one was due to its end. */
  connectP50: number;
  connectP99: number;
  /** CPU time of the whole machine at these rates, client and backend included. */
  cpuPerRequest: number;
  cpuPerConnection: number;
  /** CPU time of the proxy alone during the first three loads; least affected by other work on the machine. */
  ownCpuPerConnection: number;
  ownCpuPerRequest: number;
  ownCpuPerGb: number;
  /** 64-byte datagrams, 256 outstanding. */
  udpEcho: number;
  /** UDP queries come at a fixed rate, each from a new address and port. A busy machine sends fewer. */
  queries: number;
  queriesLost: number;
  /** CPU time of the client, the server and Shoal's processes, which includes the packet processing that they cause. */
  cpuPerQuery: number;
}

export const UNITS: Readonly<Record<keyof Round, string>> = {
  newConnections: 'connections/s',
  keepAlive: 'requests/s',
  bulk1: 'Gbit/s',
  bulk4: 'Gbit/s',
  latencyP50: 'µs',
  latencyP99: 'µs',
  connectP50: 'µs',
  connectP99: 'µs',
  cpuPerRequest: 'µs',
  cpuPerConnection: 'µs',
  ownCpuPerConnection: 'µs',
  ownCpuPerRequest: 'µs',
  ownCpuPerGb: 'ms',
  udpEcho: 'answers/s',
  queries: 'queries/s',
  queriesLost: '%',
  cpuPerQuery: 'µs',
};

export interface Tools {
  readonly tcp: string;
  readonly udp: string;
  readonly queries: string;
}

/** Loads at a fixed rate, per second. */
export interface Rates {
  readonly seconds: number;
  readonly requests: number;
  readonly connections: number;
  readonly queries: number;
}

const CLIENTS = 64;
const BULK_STREAMS = 4;
const ECHO_OUTSTANDING = 256;
const PAUSE_MS = 50;

type Result = Readonly<Record<string, number>>;

/** Runs a load program on the client host. @returns An empty result if it fails. */
async function load(
  hosts: Hosts,
  path: ProxyPath,
  seconds: number,
  tool: string,
  mode: string,
  ...rest: readonly string[]
): Promise<Result> {
  const target = [path.address, String(path.port)];
  try {
    const argv = [tool, mode, ...target, ...rest];
    const { done } = startIn(path.client ?? hosts.client, (seconds + 30) * 1000, ...argv);
    const result = JSON.parse(await done) as Result;
    const failed = result['failed'] ?? 0;
    if (failed > 0) progress(`${path.title}, ${mode}: ${failed} failed`);
    await delay(PAUSE_MS);
    return result;
  } catch (error) {
    progress(`${path.title}, ${mode}: ${(error as Error).message}`);
    return {};
  }
}

const per = (result: Result, key: string) =>
  (result[key] ?? Number.NaN) / (result['seconds'] ?? Number.NaN);

async function measureQueries(hosts: Hosts, path: ProxyPath, tool: string, rates: Rates) {
  const readOwnNs = () => (path.pids.length === 0 ? 0 : schedulerNanosOf(path.pids));
  const beforeNs = readOwnNs();
  const args = [String(rates.seconds), String(rates.queries), FIRST_QUERY_SOURCE];
  const result = await load(hosts, path, rates.seconds, tool, 'ask', ...args);
  const { count = Number.NaN, answered = Number.NaN, cpuNs = Number.NaN } = result;
  return {
    queries: per(result, 'count'),
    queriesLost: 100 * (1 - answered / count),
    cpuPerQuery: (cpuNs + readOwnNs() - beforeNs) / 1000 / count,
  };
}

const NO_QUERIES = { queries: Number.NaN, queriesLost: Number.NaN, cpuPerQuery: Number.NaN };

/** Runs each measurement of `parts` once. */
export async function measureRound(
  hosts: Hosts,
  path: ProxyPath,
  tools: Tools,
  seconds: number,
  rates: Rates,
  parts: ReadonlySet<string>,
): Promise<Round> {
  const clients = String(CLIENTS);
  const timed = async (forSeconds: number, part: string, ...args: readonly string[]) => {
    if (!parts.has(part)) return {};
    const [mode = '', ...rest] = args;
    return load(hosts, path, forSeconds, tools.tcp, mode, String(forSeconds), ...rest);
  };
  const tcp = (part: string, ...args: readonly string[]) => timed(seconds, part, ...args);
  const paced = async (part: string, mode: string, rate: number) => {
    const before = busySeconds();
    const result = await timed(rates.seconds, part, mode, clients, String(rate));
    const busy = busySeconds() - before;
    return { result, cpu: (busy * 1e6) / (result['count'] ?? Number.NaN) };
  };
  const own = async (key: string, part: string, ...args: readonly string[]) => {
    const before = schedulerNanosOf(path.pids);
    const result = await tcp(part, ...args);
    const micros = (schedulerNanosOf(path.pids) - before) / 1000;
    return { result, cpu: micros / (result[key] ?? Number.NaN) };
  };
  path.begin?.();
  try {
    const connections = await own('count', 'connect', 'connect', clients);
    const keep = await own('count', 'keep', 'keep', clients);
    const one = await own('bytes', 'bulk', 'bulk', '1');
    const four = await tcp('bulk', 'bulk', String(BULK_STREAMS));
    const requests = await paced('latency', 'keep', rates.requests);
    const connects = await paced('latency', 'connect', rates.connections);
    const echo =
      path.udp && parts.has('udp')
        ? await load(
            hosts,
            udpOf(path),
            seconds,
            tools.udp,
            'window',
            '64',
            String(seconds),
            String(ECHO_OUTSTANDING),
          )
        : {};
    return {
      newConnections: per(connections.result, 'count'),
      keepAlive: per(keep.result, 'count'),
      bulk1: (per(one.result, 'bytes') * 8) / 1e9,
      bulk4: (per(four, 'bytes') * 8) / 1e9,
      latencyP50: requests.result['p50Us'] ?? Number.NaN,
      latencyP99: requests.result['p99Us'] ?? Number.NaN,
      connectP50: connects.result['p50Us'] ?? Number.NaN,
      connectP99: connects.result['p99Us'] ?? Number.NaN,
      cpuPerRequest: requests.cpu,
      cpuPerConnection: connects.cpu,
      ownCpuPerConnection: connections.cpu,
      ownCpuPerRequest: keep.cpu,
      ownCpuPerGb: one.cpu * 1e6,
      udpEcho: per(echo, 'replies'),
      ...(path.takesQueries && parts.has('queries')
        ? await measureQueries(hosts, path, tools.queries, rates)
        : NO_QUERIES),
    };
  } finally {
    path.end?.();
  }
}

/** Backends have separate ports for TCP and UDP, a proxy has one for both. */
export const DIRECT_UDP_OFFSET = 1;

function udpOf(path: ProxyPath): ProxyPath {
  return path.name === 'direct' ? { ...path, port: path.port + DIRECT_UDP_OFFSET } : path;
}

/** Growth of a proxy's resident memory with idle connections, each of which carried one request. */
export async function idleBytes(
  hosts: Hosts,
  path: ProxyPath,
  tools: Tools,
  connections: number,
): Promise<number> {
  const before = rssBytesOf(path.pids);
  const { child, done } = startIn(
    path.client ?? hosts.client,
    60_000,
    tools.tcp,
    'idle',
    path.address,
    String(path.port),
    '4',
    String(connections),
  );
  const held = await new Promise<number>((resolve) => {
    child.stdout?.once('data', (line) =>
      resolve((JSON.parse(String(line)) as Result)['heard'] ?? 0),
    );
    void done.then(
      () => resolve(0),
      () => resolve(0),
    );
  });
  await delay(500);
  const bytes = rssBytesOf(path.pids) - before;
  child.kill('SIGTERM');
  await done.catch(() => undefined);
  if (held === connections) return bytes;
  progress(`${path.title}: only ${held} of ${connections} idle connections opened`);
  return Number.NaN;
}
