/** Counts what services and networks put on the nodes, by asking the kernel rather than the agents. */
import { closeSync, readdirSync } from 'node:fs';
import { commandLineOf } from '../../../src/base/io/processes.ts';
import { findProxies, findStandbys } from '../../../src/data-process/processes.ts';
import { filterProgramId, getLink, withNetlink } from '../../../src/dataplane/io/index.ts';
import { BpfMap, mapsOfProgram, openProgram } from '../../../src/dataplane/kernel/io/bpf.ts';
import { loadedMapName, MAPS } from '../../../src/dataplane/kernel/wire/layout.ts';
import { netnsPath, runTool } from '../../../src/lab/tools.ts';
import { pidsIn } from '../../../src/lab/wire.ts';
import type { TestLab } from '../../e2e/support/lab.ts';
import { NODES, type NodeName } from './plan.ts';
import { clientNetns } from './swarm.ts';

const KERNEL_PATH_LINK = 'shoal-vxlan';
const INGRESS_LINK = 'shoal-ingress';
/** The first task creates this bridge, and it stays. */
const EGRESS_LINK = 'shoal-out';
/** The maps of flows are left out, because their entries expire by time. */
const TABLES = [
  'ports',
  'endpoints',
  'neighbors',
  'frontends',
  'services',
  'backend_slots',
  'backends',
] as const;

/** The number of links, and of the entries of each BPF map. */
type Counts = ReadonlyMap<string, number>;

async function listLinks(netns: string): Promise<string[]> {
  const links = JSON.parse(await runTool('ip', ['-n', netns, '-json', 'link']));
  return (links as { ifname: string }[]).map(({ ifname }) => ifname);
}

async function countEntries(netns: string): Promise<[string, number][]> {
  const id = await withNetlink(netnsPath(netns), async (netlink) =>
    filterProgramId(netlink, (await getLink(netlink, KERNEL_PATH_LINK)).index),
  );
  if (id === undefined) throw new Error(`${KERNEL_PATH_LINK} has no program`);
  const program = openProgram(id);
  const fds = mapsOfProgram(program);
  try {
    return TABLES.map((name) => {
      const map = new BpfMap(fds.get(loadedMapName(name)) ?? -1, MAPS[name]);
      return [`entries of ${name}`, map.entries().length];
    });
  } finally {
    for (const fd of [program, ...fds.values()]) closeSync(fd);
  }
}

async function count(test: TestLab, node: NodeName): Promise<Counts> {
  const { netns } = test.lab.node(node);
  const links = await listLinks(netns);
  if (!links.includes(INGRESS_LINK)) throw new Error(`${node} has no link ${INGRESS_LINK}`);
  return new Map([
    ['links', links.filter((name) => name !== EGRESS_LINK).length],
    ['links of the client', (await listLinks(clientNetns(test, node))).length],
    ...(links.includes(KERNEL_PATH_LINK) ? await countEntries(netns) : []),
  ]);
}

/** Counts what each node of an empty swarm has. @throws Error while the nodes still set up the ingress network. */
export async function takeBaseline(test: TestLab): Promise<Counts> {
  const all = await Promise.all(NODES.map((node) => count(test, node)));
  const [first = new Map()] = all;
  const texts = new Set(all.map((counts) => [...counts].join(' ')));
  if (texts.size > 1 || (first.get('entries of endpoints') ?? NODES.length) < NODES.length)
    throw new Error(`the empty swarm does not settle: ${[...texts].join('; ')}`);
  return first;
}

async function listPorts({ lab }: TestLab, node: NodeName): Promise<number[]> {
  const sockets = await runTool('ss', ['--net', lab.node(node).netns, '-Hlntu']);
  return sockets.split('\n').map((line) => Number(line.split(/\s+/)[4]?.split(':').at(-1)));
}

/** @throws Error if a node differs from the baseline, or has a published port or a process that it no longer needs. */
export async function checkNoLeftovers(
  test: TestLab,
  baseline: Counts,
  published: readonly number[],
): Promise<void> {
  const found: string[] = [];
  for (const node of NODES) {
    const { netns, dataDir, agent } = test.lab.node(node);
    const counts = await count(test, node);
    for (const [what, expected] of baseline)
      if (counts.get(what) !== expected)
        found.push(`${node} has ${counts.get(what)} ${what} instead of ${expected}`);
    if (counts.get('links') !== baseline.get('links'))
      found.push(`its links are ${(await listLinks(netns)).join(' ')}`);
    for (const port of new Set(await listPorts(test, node)))
      if (published.includes(port)) found.push(`${node} listens on ${port}`);
    const needed = [agent, findProxies(dataDir).at(-1), findStandbys(dataDir).at(-1)].map(
      (one) => one?.pid,
    );
    for (const pid of await pidsIn(netns))
      if (!needed.includes(pid)) found.push(`${node} runs ${commandLineOf(pid).join(' ')}`);
  }
  // Tasks have namespaces of their own, and the lab's folder as an argument.
  for (const pid of readdirSync('/proc').map(Number).filter(Number.isInteger)) {
    const argv = commandLineOf(pid);
    if (argv[0]?.endsWith('/name-task') && argv.includes(test.lab.dir))
      found.push(`the task ${argv.join(' ')} runs`);
  }
  if (found.length > 0) throw new Error(`left over: ${found.join('; ')}`);
}
