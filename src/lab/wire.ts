import { ADDRESS_PREFIX_BITS, ADDRESS6_PREFIX_BITS, type LabNode, type LabState } from './state.ts';
import { netnsExists, netnsNames, netnsPath, runIp, runTool } from './tools.ts';

/**
 * The underlay of a lab: the `eth0` of each node is a veth whose peer is a port of a bridge. The bridge has its own
 * namespace, so that the network of the machine is never changed. A partition has one bridge per group. A direct wire is a
 * veth pair between two nodes.
 */
const NODE_LINK = 'eth0';
const BRIDGE_OPTIONS = 'type bridge stp_state 0 forward_delay 0 mcast_snooping 0';

const wireNetnsOf = (state: LabState) => `${state.prefix}-wire`;
const portOf = (node: LabNode) => `p-${node.name}`;
const bridgeOf = (group: number) => `br${group}`;

const addVeth = (name: string, peer: LabNode, mtuBytes: number) =>
  `link add ${name} mtu ${mtuBytes} type veth peer name ${NODE_LINK} mtu ${mtuBytes} netns ${peer.netns}`;

async function linksOf(netns: string): Promise<ReadonlySet<string>> {
  const links = JSON.parse(await runTool('ip', ['-n', netns, '-j', 'link', 'show'])) as {
    ifname: string;
  }[];
  return new Set(links.map((link) => link.ifname));
}

/** Creates missing namespaces, bridges, veths and addresses. */
export async function createWire(state: LabState): Promise<void> {
  const { wire, wireOffloads } = state.shape;
  const wanted = [
    ...(wire === 'bridge' ? [wireNetnsOf(state)] : []),
    ...state.nodes.map((node) => node.netns),
  ];
  const additions = wanted.filter((name) => !netnsExists(name)).map((name) => `netns add ${name}`);
  if (state.ownerUid === undefined) await runIp(undefined, additions);
  // After each addition `ip` returns to its first network namespace, and a rootless lab may not re-enter the machine's.
  else await runTool('unshare', ['--net', 'ip', '-batch', '-'], `${additions.join('\n')}\n`);
  if (wire === 'bridge') await createBridge(state);
  else await createPair(state);
  for (const node of state.nodes) await configureNode(state, node);
  if (wireOffloads === 'off') await disableSegmentationOffloads(state);
}

async function createBridge(state: LabState): Promise<void> {
  const netns = wireNetnsOf(state);
  const links = await linksOf(netns);
  const lines = ['link set dev lo up'];
  if (!links.has(bridgeOf(0))) lines.push(`link add ${bridgeOf(0)} ${BRIDGE_OPTIONS}`);
  lines.push(`link set dev ${bridgeOf(0)} up`);
  for (const node of state.nodes) {
    if (links.has(portOf(node))) continue;
    lines.push(addVeth(portOf(node), node, state.shape.mtuBytes));
    lines.push(`link set dev ${portOf(node)} master ${bridgeOf(0)} up`);
  }
  await runIp(netns, lines);
}

async function createPair(state: LabState): Promise<void> {
  const [a, b] = state.nodes as readonly [LabNode, LabNode];
  if ((await linksOf(a.netns)).has(NODE_LINK)) return;
  await runIp(a.netns, [addVeth(NODE_LINK, b, state.shape.mtuBytes)]);
}

/** The node gets no default route, so nodes reach only each other. */
async function configureNode(state: LabState, node: LabNode): Promise<void> {
  const lines = [
    'link set dev lo up',
    `link set dev ${NODE_LINK} mtu ${state.shape.mtuBytes} up`,
    `address replace ${node.address}/${ADDRESS_PREFIX_BITS} dev ${NODE_LINK}`,
  ];
  if (node.address6 !== undefined) {
    lines.push(`address replace ${node.address6}/${ADDRESS6_PREFIX_BITS} dev ${NODE_LINK} nodad`);
  }
  await runIp(node.netns, lines);
}

/** Disables segmentation offloads; receive offloads and checksum offloads stay enabled. */
async function disableSegmentationOffloads(state: LabState): Promise<void> {
  const ends = state.nodes.map((node) => [node.netns, NODE_LINK] as const);
  const ports =
    state.shape.wire === 'bridge'
      ? state.nodes.map((node) => [wireNetnsOf(state), portOf(node)] as const)
      : [];
  for (const [netns, link] of [...ends, ...ports]) {
    const features = ['tso', 'off', 'gso', 'off', 'tx-udp-segmentation', 'off'];
    await runTool('nsenter', [`--net=${netnsPath(netns)}`, 'ethtool', '-K', link, ...features]);
  }
}

/**
 * Moves each group to its own bridge; `groups` contains all nodes. The largest group keeps the first bridge: ports move one
 * by one, and nodes of a moved group may lose packets meanwhile.
 */
export async function partitionWire(
  state: LabState,
  groups: readonly (readonly string[])[],
): Promise<void> {
  const netns = wireNetnsOf(state);
  const links = await linksOf(netns);
  const lines: string[] = [];
  const bySize = [...groups].sort((a, b) => b.length - a.length);
  for (const [index, group] of bySize.entries()) {
    const bridge = bridgeOf(index);
    if (!links.has(bridge)) lines.push(`link add ${bridge} ${BRIDGE_OPTIONS}`);
    lines.push(`link set dev ${bridge} up`);
    for (const node of state.nodes) {
      if (group.includes(node.name)) lines.push(`link set dev ${portOf(node)} master ${bridge}`);
    }
  }
  await runIp(netns, lines);
}

/** Moves all nodes to one bridge. */
export async function healWire(state: LabState): Promise<void> {
  const netns = wireNetnsOf(state);
  const links = await linksOf(netns);
  const ports = state.nodes.map((n) => `link set dev ${portOf(n)} master ${bridgeOf(0)}`);
  const spare = links
    .values()
    .filter((name) => /^br\d+$/.test(name) && name !== bridgeOf(0))
    .toArray();
  await runIp(netns, [...ports, ...spare.map((name) => `link delete dev ${name}`)]);
}

/** Deletes all namespaces with the prefix, including leftovers of earlier labs. */
export async function removeWire(prefix: string): Promise<void> {
  for (const name of netnsNames(`${prefix}-`)) await runTool('ip', ['netns', 'delete', name]);
}

export async function pidsIn(netns: string): Promise<readonly number[]> {
  const text = await runTool('ip', ['netns', 'pids', netns]);
  return text.split('\n').filter(Boolean).map(Number);
}
