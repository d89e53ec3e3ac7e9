import { netnsPath } from '../../../src/lab/tools.ts';
import type { TestLab } from '../../e2e/support/lab.ts';
import { compileLoad } from '../../support/compile.ts';
import { outputOf } from '../../support/run.ts';
import type { CaseResult } from '../cases.ts';
import { startLoad, startProgram } from '../lab-programs.ts';
import type { BroadcastOptions, StreamReport } from '../programs/broadcast-stream.ts';
import type { OpenFlowsOptions, OpenFlowsReport } from '../programs/open-flows.ts';
import { findVip } from '../services.ts';
import { addEndpoint, PORTS, taskAddresses } from './swarm.ts';
import { prioritizeProbe } from './task-weights.ts';

export const CLIENTS = ['outside', 'vip', 'direct', 'proxy', 'broadcast'] as const;
type ClientName = (typeof CLIENTS)[number];

export const GAP_MS_MAX = 100;
/** Traffic must be back this long after a crash of the data process. */
export const RECOVERY_MS_MAX = 1000;
export const BROADCASTS_PER_SECOND = 100;
const OUTSIDE_CIDR = '10.213.255.1/16';
const REQUEST_MS_MAX = 30_000;

/** The load of one client; the rates are per second. */
export interface Load {
  readonly connections: number;
  readonly rate: number;
  readonly datagrams: number;
  /** Whether late datagrams count as a pause. */
  readonly hasTargets: boolean;
}

/** The output of `bench/load/udp-flows.c`. */
export interface DatagramReport {
  readonly datagrams: number;
  readonly lostDatagrams: number;
  /** The longest series of lost datagrams of a flow. */
  readonly lossMs: number;
  /** The longest time from a datagram to the next echo of its flow. */
  readonly gapMs: number;
  readonly gapAtMs: number;
  /** How often another task answered a flow. */
  readonly moves: number;
}

/** What happened while the clients ran, in the times of `performance.now()`. */
interface Events {
  /** Says which step was under way at a time. */
  describe(timeMs: number): string;
  /** When the data process was killed, if it was. */
  readonly crashMs?: number;
}

/** Stops a client and checks its report. */
type Stop = (events: Events) => Promise<CaseResult>;
export type Start = (load: Load) => Promise<Stop>;

interface Place {
  /** The node of the clients that are not outside. */
  readonly node: string;
  /** The addresses at which an outside client reaches the nodes. */
  readonly publicAddresses: readonly string[];
}

interface Targets {
  readonly netns: string;
  /** Addresses of the services. */
  readonly web: readonly string[];
  readonly echo: readonly string[];
  readonly names?: OpenFlowsOptions['names'];
}

/** Creates what a client needs. It can then be started more than once. */
export async function placeClient(test: TestLab, name: ClientName, place: Place): Promise<Start> {
  if (name === 'broadcast') {
    const endpoints = await Promise.all(
      test.lab.nodes.map(async ({ name: node }) => ({
        node,
        ...(await addEndpoint(test, node, name)),
      })),
    );
    return (load) => startBroadcasts(endpoints, load);
  }
  const targets = await findTargets(test, name, place);
  // Otherwise closed connections use up the client's ports within a minute, and each connect(2) searches them all.
  await outputOf([
    'nsenter',
    `--net=${netnsPath(targets.netns)}`,
    'sysctl',
    'net.ipv4.tcp_tw_reuse=1',
  ]);
  return (load) => startFlows(name, targets, load);
}

async function findTargets(
  test: TestLab,
  name: Exclude<ClientName, 'broadcast'>,
  { node, publicAddresses }: Place,
): Promise<Targets> {
  const { lab } = test;
  if (name === 'proxy')
    return { netns: lab.node(node).netns, web: ['127.0.0.1'], echo: ['127.0.0.1'] };
  if (name === 'outside') {
    const netns = lab.node('node1').netns.replace(/node1$/, 'wire');
    await outputOf(['ip', '-n', netns, 'address', 'add', OUTSIDE_CIDR, 'dev', 'br0']);
    return { netns, web: publicAddresses, echo: publicAddresses };
  }
  const { netns } = await addEndpoint(test, node, name);
  if (name === 'direct')
    return {
      netns,
      web: await taskAddresses(test, 'web'),
      echo: await taskAddresses(test, 'echo'),
    };
  return {
    netns,
    web: [await findVip(test, 'web', 'mesh')],
    echo: [await findVip(test, 'echo', 'mesh')],
    names: { web: 1, 'tasks.echo': lab.nodes.length },
  };
}

async function startFlows(
  name: ClientName,
  { netns, web, echo, names = {} }: Targets,
  { connections, rate, datagrams, hasTargets }: Load,
): Promise<Stop> {
  // Compiling blocks this process, which would date the start of other clients too late.
  const onceTool = compileLoad('http-once');
  const udpTool = compileLoad('udp-flows');
  const open = await startProgram(netns, 'open-flows', {
    hosts: echo,
    port: PORTS.echo,
    connections,
    names,
  } satisfies OpenFlowsOptions);
  const udp = await startLoad(netns, [udpTool, String(datagrams), String(PORTS.echo), ...echo]);
  prioritizeProbe(udp.pid);
  const load = await startProgram(netns, 'http-load', {
    targets: web.map((address) => `${address}:${PORTS.web}`),
    rate,
    timeoutMs: REQUEST_MS_MAX,
    onceTool,
  });
  return async ({ describe, crashMs }) => {
    const [streams, echoes, { new: requests }] = await Promise.all([
      open.stop<OpenFlowsReport>(),
      udp.stop<DatagramReport>(),
      load.stop(),
    ]);
    const flows = { ...streams, ...echoes };
    const parts = [
      `${flows.lostConnections} of ${flows.connections} connections lost`,
      `${requests?.failed} of ${requests?.count} requests failed (slowest ${requests?.maxMs} ms)`,
      `${flows.lostDatagrams} of ${flows.datagrams} datagrams lost (longest gap ${flows.gapMs} ms, until ${describe(udp.startedMs + flows.gapAtMs)}; ${flows.moves} changes of task)`,
      ...(flows.lookups > 0 ? [`${flows.failedLookups} of ${flows.lookups} look-ups failed`] : []),
    ];
    const failures = [...flows.failures, ...(requests?.failures.slice(0, 8) ?? [])];
    const text = [parts.join(', '), ...failures].join('\n       ');
    const pauseMs = hasTargets ? flows.gapMs : flows.lossMs;
    if (crashMs === undefined) {
      const isSteady = pauseMs < GAP_MS_MAX;
      const losses = flows.lostConnections + flows.moves + flows.failedLookups;
      return {
        name,
        isGood: isSteady && losses === 0 && requests?.failed === 0,
        text,
        flows,
        requests,
      };
    }
    const backMs = crashMs + RECOVERY_MS_MAX;
    const isGood =
      pauseMs < RECOVERY_MS_MAX &&
      requests !== undefined &&
      load.startedMs + (requests.lastFailedMs ?? 0) < backMs &&
      open.startedMs + flows.lastFailedLookupMs < backMs &&
      // The other clients' connections may depend on state that ended with the process.
      (name !== 'direct' || flows.lostConnections === 0);
    return { name, isGood, text, flows, requests };
  };
}

async function startBroadcasts(
  endpoints: readonly { node: string; netns: string; address: string }[],
  { hasTargets }: Load,
): Promise<Stop> {
  const addresses = endpoints.map(({ address }) => address);
  const programs = await Promise.all(
    endpoints.map(({ netns, address }) =>
      startProgram(netns, 'broadcast-stream', {
        address,
        peers: addresses.filter((other) => other !== address),
        datagramsPerSecond: BROADCASTS_PER_SECOND,
      } satisfies BroadcastOptions),
    ),
  );
  for (const { pid } of programs) prioritizeProbe(pid);
  return async ({ describe, crashMs }) => {
    const reports = await Promise.all(programs.map((program) => program.stop<StreamReport[]>()));
    const streams = reports.flatMap((heard, i) =>
      heard.map((stream) => ({
        ...stream,
        from: endpoints[addresses.indexOf(stream.from)]?.node,
        to: endpoints[i]?.node,
        gapEnd: describe((programs[i]?.startedMs ?? 0) + stream.gapAtMs),
      })),
    );
    const sum = (key: 'datagrams' | 'lostDatagrams') =>
      streams.reduce((total, stream) => total + stream[key], 0);
    const worst = streams.reduce((a, b) => (b.gapMs > a.gapMs ? b : a));
    const pauseMs = hasTargets ? worst.gapMs : Math.max(...streams.map(({ lossMs }) => lossMs));
    const gap = `longest gap ${worst.gapMs} ms from ${worst.from} to ${worst.to}, until ${worst.gapEnd}`;
    return {
      name: 'broadcast',
      isGood: pauseMs < (crashMs === undefined ? GAP_MS_MAX : RECOVERY_MS_MAX),
      text: `${sum('lostDatagrams')} of ${sum('datagrams')} datagrams lost (${gap})`,
      streams,
    };
  };
}
