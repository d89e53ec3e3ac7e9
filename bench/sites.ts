import { rmSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { AgentClient } from '../src/cli/client/agent-client.js';
import type { LabDriver } from '../src/tools/lab/agent.js';
import { Lab } from '../src/tools/lab/lab.js';
import { netnsPath, runIp } from '../src/tools/lab/tools.js';
import { makeTempDir } from '../test/support/cleanup/index.js';
import {
  countOf,
  interruption,
  namesOf,
  progress,
  readOptions,
} from '../test/support/command-line.js';
import { addNetns } from '../test/support/netns.js';
import { requireRoot, requireTools } from '../test/support/require-tools.js';
import { outputOf, run, startIn } from '../test/support/run.js';
import { blockAllBetterThan, untilTransport } from '../test/support/transports.js';
import { machineInfo, printTable, writeReport } from './support/report.js';

const HELP = `shoal bench sites: address changes, blocked data ports, and the traffic of idle workers

  --parts LIST   move,paths,idle (default: all)
  --rounds N     address changes per node and driver (default 3)
  --seconds S    duration of 'idle' (default 3600, the longest interval of the wan profile)
  --json FILE    write the results as JSON
`;

const PARTS = ['move', 'paths', 'idle'] as const;
const PORTS = [2377, 7946, 4789];
const MONTH_SECONDS = 30 * 86_400;
/** The exchanges that follow a join have ended by then. */
const SETTLE_MS = 90_000;

const signal = interruption();
const results: Record<string, number> = {};

/** An attached namespace. */
interface Endpoint {
  readonly netns: string;
  readonly address: string;
}

/** A manager and two workers, with an endpoint each. */
async function withSwarm(
  driver: LabDriver,
  lastProfile: string,
  measure: (lab: Lab, endpoints: readonly Endpoint[]) => Promise<void>,
): Promise<void> {
  const dir = makeTempDir('shoal-sites-');
  const lab = new Lab({ dir });
  try {
    await lab.raise();
    await lab.startAgent('node3', { driver, extraFlags: ['--link-profile', lastProfile] });
    await lab.up({ driver, signal });
    const network = { Name: 'mesh', Driver: 'overlay', Attachable: true };
    await new AgentClient(lab.node('node1').socket).call('POST', '/networks/create', network);
    await delay(1000);
    const endpoints = lab.nodes.map(async (node) => {
      // With the lab's prefix, so that it is removed with the lab.
      const netns = `${node.netns}-app`;
      addNetns(netns, 'down');
      // Tasks on an IPv4 network send no router solicitations either.
      run('ip', 'netns', 'exec', netns, 'sysctl', 'net.ipv6.conf.default.router_solicitations=0');
      const target = { kind: 'netns', path: netnsPath(netns) };
      const request = { network: 'mesh', target, name: node.name, aliases: [] };
      const made = await new AgentClient(node.socket).call(
        'POST',
        '/shoal/v1/attachments',
        request,
      );
      return { netns, address: (made.addresses[0] ?? '').replace(/\/.*/, '') };
    });
    await measure(lab, await Promise.all(endpoints));
  } finally {
    await lab.down();
    rmSync(dir, { recursive: true, force: true });
  }
}

/** @returns The longest time in ms from an address change to the first reply on the overlay. */
async function move(lab: Lab, endpoints: readonly Endpoint[], index: number, rounds: number) {
  const node = lab.node(`node${index + 1}`);
  const ping = ['ping', '-c1', '-i0.02', '-w30', endpoints[index]?.address ?? ''];
  let longestMs = 0;
  for (let round = 1, old = node.address; round <= rounds; round++) {
    await delay(2000, undefined, { signal });
    const address = `10.213.${index + 1}.${round}`;
    const startMs = performance.now();
    await runIp(node.netns, [
      `address del ${old}/16 dev eth0`,
      `address add ${address}/16 dev eth0`,
    ]);
    await startIn(endpoints[2]?.netns ?? '', 40_000, ...ping).done;
    longestMs = Math.max(longestMs, performance.now() - startMs);
    old = address;
  }
  return longestMs;
}

/** Blocks more and more of the second node's data port, and measures one TCP stream on each transport. */
async function paths(lab: Lab, [from, to]: readonly Endpoint[]): Promise<void> {
  for (const transport of ['vxlan', 'udp', 'relay', 'tcp'] as const) {
    await blockAllBetterThan(lab, transport);
    const startMs = performance.now();
    await untilTransport(lab, transport, signal);
    if (transport !== 'vxlan')
      results[`path by ${transport}, chosen after s`] = (performance.now() - startMs) / 1000;
    const server = startIn(to?.netns ?? '', 30_000, 'iperf3', '-s', '-1');
    await delay(1000, undefined, { signal });
    const client = [
      'ip',
      'netns',
      'exec',
      from?.netns ?? '',
      'iperf3',
      '-J',
      '-t4',
      '-O1',
      '-c',
      to?.address ?? '',
    ];
    const [output] = await Promise.all([outputOf(client), server.done]);
    results[`path by ${transport}, Mbit/s`] =
      JSON.parse(output).end.sum_received.bits_per_second / 1e6;
  }
}

/** Counts IP packets in both directions. */
async function idle(lab: Lab, node: string, profile: string, seconds: number): Promise<void> {
  const nft = (script: string) => outputOf(lab.commandIn(node, ['nft', script]));
  const counters = PORTS.map((port) => `counter p${port} {};`).join(' ');
  const rules = PORTS.flatMap((port) =>
    ['sport', 'dport'].map(
      (side) => `meta l4proto { tcp, udp } th ${side} ${port} counter name p${port} accept;`,
    ),
  ).join(' ');
  const chain = (hook: string) =>
    `chain ${hook} { type filter hook ${hook} priority 0; ${rules} };`;
  await delay(SETTLE_MS, undefined, { signal });
  await nft(`table inet idle { ${counters} ${chain('input')} ${chain('output')} }`);
  await delay(1000 * seconds, undefined, { signal });
  for (const port of PORTS) {
    const bytes = Number(/bytes (\d+)/.exec(await nft(`list counter inet idle p${port}`))?.[1]);
    results[`idle ${profile} worker, port ${port}, MB a month`] =
      ((bytes / seconds) * MONTH_SECONDS) / 1e6;
  }
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    parts: { type: 'string', default: PARTS.join(',') },
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '3600' },
    json: { type: 'string' },
  });
  const parts = namesOf('parts', values.parts, PARTS);
  const rounds = countOf('rounds', values.rounds, { min: 1, max: 250 });
  const seconds = countOf('seconds', values.seconds);
  requireRoot();
  requireTools(['ip', 'nsenter', 'nft', 'ping', 'sysctl']);
  if (parts.includes('move'))
    for (const driver of ['kernel', 'native', 'portable'] as const)
      await withSwarm(driver, 'lan', async (lab, endpoints) => {
        progress(`address changes, ${driver}`);
        for (const [index, role] of ['manager', 'worker'].entries())
          results[`${role} moves, ${driver}, ms`] = await move(lab, endpoints, index, rounds);
      });
  if (parts.includes('paths')) {
    requireTools(['iperf3']);
    await withSwarm('auto', 'lan', paths);
  }
  if (parts.includes('idle'))
    await withSwarm('auto', 'wan', async (lab) => {
      progress(`idle for ${seconds} s`);
      await Promise.all([idle(lab, 'node2', 'lan', seconds), idle(lab, 'node3', 'wan', seconds)]);
    });
  printTable(
    Object.entries(results)
      .sort()
      .map(([name, value]) => [name, value.toFixed(1)]),
  );
  writeReport(values, { machine: machineInfo(), results }, 'sites', []);
}

await main().catch((error: Error) => {
  progress(error.message);
  process.exitCode = signal.aborted ? 130 : 1;
});
