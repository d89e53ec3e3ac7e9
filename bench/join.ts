import { readFileSync } from 'node:fs';
import { formSwarm } from '../src/lab/swarm.ts';
import { withLab } from '../test/chaos/with-lab.ts';
import { shoalArgv, type TestLab } from '../test/e2e/support/lab.ts';
import { Netns } from '../test/e2e/support/netns.ts';
import type { Teardown } from '../test/e2e/support/process.ts';
import { countOf, interruption, readOptions } from '../test/support/command-line.ts';
import { requireRoot } from '../test/support/require-tools.ts';
import { until } from '../test/support/until.ts';
import { mainOf, readBuild } from './support/other-build.ts';
import {
  describe,
  machineInfo,
  measureRounds,
  ownVersions,
  printFigures,
  writeReport,
} from './support/report.ts';

const HELP = `shoal bench join: the cost of an endpoint record, and the time to join a swarm and a network

  --endpoints N   on the network (200)
  --other DIR     also measure a built checkout of another version
  --rounds N      (3)
  --json FILE
`;

const NETWORK = 'bench';
const UNITS = {
  ownerCpu: 'ms per record',
  receiverCpu: 'ms per record',
  joinSwarm: 'ms',
  joinNetwork: 'ms',
} as const;
type Round = Record<keyof typeof UNITS, number>;

const flags = readOptions(HELP, {
  endpoints: { type: 'string', default: '200' },
  other: { type: 'string' },
  rounds: { type: 'string', default: '3' },
  json: { type: 'string' },
});
const endpoints = countOf('endpoints', flags.endpoints);
const rounds = countOf('rounds', flags.rounds);
const builds = [{ name: 'shoal', title: 'this build', command: shoalArgv }];
if (flags.other !== undefined) {
  const command = [process.execPath, mainOf(readBuild('other', flags.other))];
  builds.push({ name: 'other', title: 'other build', command });
}
requireRoot();

/** The CPU time of the main thread of each agent, where records are signed and verified. */
async function readCpuMs({ lab }: TestLab): Promise<number[]> {
  const { nodes } = await lab.status();
  return nodes.map(
    ({ pid }) => Number.parseInt(readFileSync(`/proc/${pid}/schedstat`, 'utf8'), 10) / 1e6,
  );
}

async function timeMs(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}

async function measure(test: TestLab, owner: Teardown): Promise<Round> {
  const untilKnown = (node: string, network: string, count: number) =>
    until(`${node} has ${count} endpoints on ${network}`, { timeoutMs: 60_000, pollMs: 5 }, () =>
      test.network(node, network).then(
        (found) => found.endpoints >= count,
        () => false,
      ),
    );
  await formSwarm(test.lab.nodes.slice(0, 2), 1);
  await test.call('node1', 'POST', '/networks/create', {
    Name: NETWORK,
    Driver: 'overlay',
    Attachable: true,
    IPAM: { Config: [{ Subnet: '10.77.0.0/20' }] },
  });
  await untilKnown('node2', NETWORK, 0);
  await test.addEndpoint(owner, 'node2', NETWORK, { name: 'receiver' });
  const before = await readCpuMs(test);
  for (let i = 0; i < endpoints; i++)
    await test.addEndpoint(owner, 'node1', NETWORK, { name: `endpoint${i}` });
  await untilKnown('node2', NETWORK, endpoints + 1);
  const [ownerCpu = 0, receiverCpu = 0] = (await readCpuMs(test)).map(
    (ms, i) => (ms - (before[i] ?? 0)) / endpoints,
  );
  const { JoinTokens } = (await test.call('node1', 'GET', '/swarm')) as {
    JoinTokens: { Worker: string };
  };
  const joinSwarm = await timeMs(async () => {
    await test.call('node3', 'POST', '/swarm/join', {
      RemoteAddrs: [`${test.address('node1')}:2377`],
      JoinToken: JoinTokens.Worker,
      AdvertiseAddr: test.address('node3'),
      ListenAddr: '0.0.0.0:2377',
    });
    await untilKnown('node3', 'ingress', test.lab.nodes.length);
  });
  const netns = await Netns.make(owner);
  const joinNetwork = await timeMs(async () => {
    await test.attach('node3', NETWORK, netns, { name: 'newcomer' });
    await untilKnown('node3', NETWORK, endpoints + 2);
  });
  return { ownerCpu, receiverCpu, joinSwarm, joinNetwork };
}

const [machine, versions] = [machineInfo(), ownVersions()];
console.log(describe(machine, versions));
const figures = await measureRounds(builds, rounds, interruption(), '', async ({ command }) => {
  let round: Round | undefined;
  await withLab({ nodes: 3, swarm: false, keep: false, command }, async (test, owner) => {
    round = await measure(test, owner);
  });
  return round as Round;
});
printFigures(builds, UNITS, figures);
const report = {
  machine,
  versions,
  rounds,
  endpoints,
  units: UNITS,
  figures: Object.fromEntries(figures),
};
writeReport(flags, report, 'Join', []);
