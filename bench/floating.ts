import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { AgentClient } from '../src/cli/client/agent-client.ts';
import { Lab } from '../src/lab/lab.ts';
import type { LabNode } from '../src/lab/state.ts';
import { runIp } from '../src/lab/tools.ts';
import { makeTempDir } from '../test/support/cleanup/index.ts';
import { countOf, interruption, progress, readOptions } from '../test/support/command-line.ts';
import { addNetns } from '../test/support/netns.ts';
import { requireRoot, requireTools } from '../test/support/require-tools.ts';
import { type Running, run, startIn } from '../test/support/run.ts';
import { until } from '../test/support/until.ts';
import {
  describe,
  formatFigure,
  machineInfo,
  ownVersions,
  printRatios,
  printTable,
  versionOf,
  writeReport,
} from './support/report.ts';
import { figureOf, pairRatio } from './support/statistics.ts';

const HELP = `shoal bench floating: the outage of a floating address after its host is lost, beside keepalived

  --rounds N    losses of a host for each program (default 9)
  --json FILE   write the results as JSON

keepalived-fast advertises every 0.1 s, and keepalived every second, which is its default.
The exit code is 1 if Shoal's longest outage exceeds 1.5 s, or its median half of that with keepalived's default.
`;

/** Each program's address leads to a published port of a service of its own. */
const PROGRAMS = {
  shoal: { address: '10.213.0.100', port: 8080 },
  keepalived: { address: '10.213.0.101', port: 8081 },
  'keepalived-fast': { address: '10.213.0.102', port: 8082 },
} as const;
type Program = keyof typeof PROGRAMS;
const programs = Object.keys(PROGRAMS) as Program[];

const LIMITS = { outageMs: 1500, ratio: 0.5 };
const RUN_MS_MAX = 3_600_000;
const WAIT_MS_MAX = 60_000;

/** The first instance has only the required settings. Intervals below a second need VRRP version 3. */
const KEEPALIVED = `vrrp_instance bench {
  interface eth0
  virtual_router_id 51
  virtual_ipaddress {
    ${PROGRAMS.keepalived.address}/32
  }
}
vrrp_instance fast {
  interface eth0
  virtual_router_id 52
  version 3
  advert_int 0.1
  virtual_ipaddress {
    ${PROGRAMS['keepalived-fast'].address}/32
  }
}
`;

const SERVER = "require('net').createServer((s) => s.on('error', () => {}).end('ok')).listen(80)";

/** Opens a connection every 10 ms. After the first gap that exceeds the second argument it prints the gap's length. */
const CLIENT = `const [host, port, gapMs] = process.argv.slice(1);
let lastMs;
setInterval(() => {
  const socket = require('net').connect(port, host).on('error', () => {});
  setTimeout(() => socket.destroy(), 200);
  socket.once('data', () => {
    const nowMs = performance.now();
    if (lastMs === undefined) console.log('ready');
    else if (nowMs - lastMs > gapMs) process.stdout.write(String(nowMs - lastMs), () => process.exit());
    lastMs = nowMs;
  });
}, 10)`;
/** No program moves an address faster: VRRP waits 3.6 intervals, of which up to one has passed. */
const GAP_MS_MIN = 240;

const signal = interruption();
const wireOf = ({ netns }: LabNode) => netns.replace(/node\d+$/, 'wire');

/** A former holder parks the address on another link while it has connections. */
const findHolders = (lab: Lab, program: Program) =>
  lab.nodes.filter(({ netns }) =>
    run('ip', '-n', netns, '-o', 'address', 'show', 'dev', 'eth0', 'to', PROGRAMS[program].address),
  );

const untilSettled = (lab: Lab) =>
  until('one node holds each address', { timeoutMs: WAIT_MS_MAX, pollMs: 50 }, () =>
    programs.every((one) => findHolders(lab, one).length === 1),
  );

async function addClient(lab: Lab): Promise<string> {
  const wire = wireOf(lab.node('node1'));
  // With the lab's prefix it is removed with the lab.
  const netns = `${wire}-client`;
  addNetns(netns, 'down');
  await runIp(wire, [
    `link add p-client type veth peer name eth0 netns ${netns}`,
    'link set p-client master br0 up',
  ]);
  await runIp(netns, ['link set eth0 up', 'address add 10.213.0.200/24 dev eth0']);
  return netns;
}

async function createService(lab: Lab, program: Program): Promise<void> {
  const { address, port } = PROGRAMS[program];
  await new AgentClient(lab.node('node1').socket).call('POST', '/services/create', {
    Name: program,
    Labels: program === 'shoal' ? { 'shoal.address': address } : {},
    TaskTemplate: {
      ContainerSpec: { Image: 'host', User: 'root', Command: [process.execPath, '-e', SERVER] },
    },
    Mode: { Global: {} },
    EndpointSpec: { Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: port }] },
  });
}

/** Takes the holder's port off the switch. Its link stays up, so the host gets no warning and sends no farewell. */
async function measureLoss(lab: Lab, client: string, program: Program): Promise<number> {
  const { address, port } = PROGRAMS[program];
  await untilSettled(lab);
  const argv = [process.execPath, '-e', CLIENT, address, String(port), String(GAP_MS_MIN)];
  const { child, done } = startIn(client, WAIT_MS_MAX, ...argv);
  await Promise.race([done, new Promise((resolve) => child.stdout?.once('data', resolve))]);
  // The loss must fall at any point between two heartbeats.
  await delay(1000 + 1000 * Math.random());
  const [holder] = findHolders(lab, program) as [LabNode];
  await runIp(wireOf(holder), [`link set p-${holder.name} nomaster`]);
  const output = await done;
  await runIp(wireOf(holder), [`link set p-${holder.name} master br0`]);
  return Number(output.replace('ready', ''));
}

async function main(): Promise<void> {
  const values = readOptions(HELP, {
    rounds: { type: 'string', default: '9' },
    json: { type: 'string' },
  });
  const rounds = countOf('rounds', values.rounds, { min: 1, max: 100 });
  requireRoot();
  requireTools(['ip', 'nsenter', 'keepalived']);
  const dir = makeTempDir('shoal-floating-');
  const lab = new Lab({ dir });
  const daemons: Running[] = [];
  const outagesMs: Record<Program, number[]> = { shoal: [], keepalived: [], 'keepalived-fast': [] };
  try {
    await lab.up({ nodes: 3, signal });
    const client = await addClient(lab);
    const config = join(dir, 'keepalived.conf');
    writeFileSync(config, KEEPALIVED);
    for (const { name, netns } of lab.nodes) {
      const pids = ['-p', join(dir, `${name}.pid`), '-r', join(dir, `${name}-vrrp.pid`)];
      daemons.push(startIn(netns, RUN_MS_MAX, 'keepalived', '-n', '--vrrp', '-f', config, ...pids));
    }
    for (const program of programs) await createService(lab, program);
    for (let round = 1; round <= rounds; round++)
      for (const program of programs) {
        signal.throwIfAborted();
        const outageMs = await measureLoss(lab, client, program);
        progress(`round ${round}, ${program}: ${outageMs.toFixed(0)} ms`);
        outagesMs[program].push(outageMs);
      }
  } finally {
    for (const { child } of daemons) child.kill('SIGTERM');
    await Promise.allSettled(daemons.map(({ done }) => done));
    await lab.down();
    rmSync(dir, { recursive: true, force: true });
  }
  const figures = programs.map((program) => figureOf(outagesMs[program]));
  const [shoal, keepalived] = figures;
  const ratio = Number(shoal?.median) / Number(keepalived?.median);
  const versions = { ...ownVersions(), keepalived: versionOf('keepalived', '--version') };
  console.log(describe(machineInfo(), versions));
  printTable([
    ['', ...programs],
    ['outage, ms', ...figures.map(formatFigure)],
  ]);
  const intervals = Object.fromEntries(
    programs.slice(1).flatMap((peer) => {
      const outage = pairRatio(shoal, figureOf(outagesMs[peer]));
      return outage ? [[`shoal / ${peer}`, { outage }]] : [];
    }),
  );
  printRatios(intervals);
  writeReport(
    values,
    { machine: machineInfo(), versions, outagesMs, ratio, intervals },
    'floating',
    [],
  );
  process.exitCode = Number(shoal?.max) <= LIMITS.outageMs && ratio <= LIMITS.ratio ? 0 : 1;
}

await main().catch((error: Error) => {
  progress(error.message);
  process.exitCode = signal.aborted ? 130 : 1;
});
