import { parseArgs } from 'node:util';
import { clusterCampaign, raftCampaign, replayCluster, replayRaft } from './campaign.ts';
import { runReachabilitySeed } from './cluster/reachability/run.ts';
import { FLEET_PARTS, type FleetPart, fleetCampaign } from './fleet/run.ts';

const USAGE = `npm run sim -- [SEEDS]
    gossip, with SEEDS seeds (default 100)
npm run sim -- raft [--seeds 100] [--from 1] [--nodes N]
    managers on a simulated network, disk and clock; groups of 3, 5 and 7 unless --nodes is given
npm run sim -- cluster [--seeds 1000] [--from 1]
    services on simulated nodes with changing leaders
npm run sim -- reachability [--seeds 100] [--from 1]
    managers and workers that can dial each other in only one direction
npm run sim -- raft|cluster|reachability --seed N [--nodes N] [--trace]
    one seed again, with every event if --trace is given
npm run sim -- fleet [--nodes 1000] [--parts control,membership,records] [--seed 1]
    what nodes and managers do in a large swarm, with 5 services and 30 tasks for each node
`;

function refuse(message: string): never {
  process.stderr.write(`sim: ${message}\n${USAGE}`);
  process.exit(2);
}

function positiveInteger(name: string, text: string): number {
  return /^[1-9]\d*$/.test(text)
    ? Number(text)
    : refuse(`${name} must be a positive integer, not '${text}'`);
}

function optionsOf(args: string[]) {
  try {
    const { values } = parseArgs({
      args,
      options: {
        seeds: { type: 'string' },
        from: { type: 'string', default: '1' },
        nodes: { type: 'string' },
        seed: { type: 'string' },
        parts: { type: 'string' },
        trace: { type: 'boolean', default: false },
      },
    });
    return values;
  } catch (error) {
    return refuse((error as Error).message);
  }
}

function simulateFleet(args: string[]): Promise<boolean> {
  const known = Object.keys(FLEET_PARTS);
  const { nodes = '1000', seed = '1', parts = known.join() } = optionsOf(args);
  const size = { nodes: positiveInteger('--nodes', nodes), seed: positiveInteger('--seed', seed) };
  if (size.nodes < 6 || size.nodes > 2000) refuse('--nodes takes 6 to 2000 with fleet');
  const names = parts.split(',').map((name) => name.trim());
  if (!names.every((name) => known.includes(name))) refuse(`--parts takes ${known.join(', ')}`);
  return fleetCampaign(size, names as FleetPart[]);
}

async function simulateReachability(args: string[]): Promise<boolean> {
  const { seed, seeds = '100', from, trace } = optionsOf(args);
  const first = positiveInteger(seed === undefined ? '--from' : '--seed', seed ?? from);
  const count = seed === undefined ? positiveInteger('--seeds', seeds) : 1;
  const print = (line: string) => void process.stdout.write(`${line}\n`);
  let [failures, repairs] = [0, 0];
  for (let one = first; one < first + count; one++) {
    const result = await runReachabilitySeed(one, trace ? print : undefined);
    repairs += result.repairs;
    if (result.failure === undefined) continue;
    failures++;
    print(`seed ${one}: ${result.failure}`);
  }
  print(`${count} seeds, ${failures} failed; ${repairs} phases needed another leader`);
  return failures === 0;
}

async function simulate(kind: 'raft' | 'cluster', args: string[]): Promise<boolean> {
  const { seed, seeds, from, nodes, trace } = optionsOf(args);
  if (nodes !== undefined && (kind === 'cluster' || !/^[1-9]$/.test(nodes)))
    refuse('--nodes takes 1 to 9, with raft only');
  const sizes = nodes === undefined ? [3, 5, 7] : [Number(nodes)];
  if (seed !== undefined) {
    const number = positiveInteger('--seed', seed);
    return kind === 'raft' ? replayRaft(number, sizes, trace) : replayCluster(number, trace);
  }
  const first = positiveInteger('--from', from);
  const count = positiveInteger('--seeds', seeds ?? (kind === 'raft' ? '100' : '1000'));
  return kind === 'raft' ? raftCampaign(first, count, sizes) : clusterCampaign(first, count);
}

const [kind, ...args] = process.argv.slice(2);
if (kind === 'fleet') process.exit((await simulateFleet(args)) ? 0 : 1);
if (kind === 'reachability') process.exit((await simulateReachability(args)) ? 0 : 1);
if (kind !== 'raft' && kind !== 'cluster')
  refuse(`takes raft, cluster, reachability, fleet or a number of seeds, not '${kind}'`);
process.exit((await simulate(kind, args)) ? 0 : 1);
