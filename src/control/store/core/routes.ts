import { readLabel } from '../../../model/labels.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import type { Surroundings } from '../../../model/surroundings.ts';
import type { NetworkObject, NodeObject } from '../../../model/swarm-model.ts';
import { clusterOf } from './decision.ts';
import { type Cidr, overlaps, parseCidr } from './ip.ts';
import type { ReadonlyState } from './state.ts';

/** Addresses outside the overlays that nodes or their tasks must be able to reach. */
export interface UnderlayBlock {
  readonly cidr: Cidr;
  /** `the route 10.0.0.0/24 of node edge1`. */
  readonly text: string;
  /** Set for a gateway or DNS server. Tasks rarely contact these directly, so an overlap is only a warning. */
  readonly isServer?: true;
}

interface NodeUnderlay {
  readonly hostname: string;
  readonly address: string;
  readonly routes?: readonly string[] | undefined;
}

function blockOf(block: string, text: string): UnderlayBlock[] {
  const cidr = parseCidr(block);
  return cidr === undefined ? [] : [{ cidr, text }];
}

export function blocksOfNode({ hostname, address, routes = [] }: NodeUnderlay): UnderlayBlock[] {
  const host = `${address}/${address.includes(':') ? 128 : 32}`;
  return [
    ...routes.flatMap((route) => blockOf(route, `the route ${route} of node ${hostname}`)),
    ...blockOf(host, `the address ${address} of node ${hostname}`),
  ];
}

export function serverBlocks(
  hostname: string,
  surroundings: Surroundings | undefined,
): UnderlayBlock[] {
  const blocksOf = (role: string, addresses: readonly string[] = []) =>
    addresses.flatMap((one) => blockOf(`${one}/32`, `the ${role} ${one} of node ${hostname}`));
  return [
    ...blocksOf('gateway', surroundings?.gateways),
    ...blocksOf('DNS server', surroundings?.dnsServers),
  ].map((block) => ({ ...block, isServer: true }));
}

const parsedServers = new WeakMap<object, readonly UnderlayBlock[]>();
const parsed = new WeakMap<object, readonly UnderlayBlock[]>();

/** Includes nodes that are down: they may return. */
export function underlayBlocks(
  state: ReadonlyState,
  nodes: readonly NodeObject[] = [...state.rows('node')],
): UnderlayBlock[] {
  const reservedSubnets = readLabel('shoal.reserved-subnets', clusterOf(state).spec.labels) ?? [];
  const blocks = reservedSubnets.flatMap((one) => blockOf(one, `the reserved subnet ${one}`));
  for (const node of nodes)
    blocks.push(
      ...parsed.getOrInsertComputed(node, () =>
        blocksOfNode({ ...node.description, address: node.address }),
      ),
    );
  for (const { description } of nodes)
    blocks.push(
      ...parsedServers.getOrInsertComputed(description, () =>
        serverBlocks(description.hostname, description.surroundings),
      ),
    );
  return blocks;
}

/** Returns the subnets that are probably in use around any node. */
export function nearbyBlocks(state: ReadonlyState): Cidr[] {
  const subnets = [...state.rows('node')].flatMap(
    ({ description }) => description.surroundings?.subnets ?? [],
  );
  return [...new Set(subnets)].flatMap((subnet) => parseCidr(subnet) ?? []);
}

/** Returns the overlap of a network with the underlay; `undefined` if there is none. */
export function subnetConflict(
  { spec, subnets }: Pick<NetworkObject, 'spec' | 'subnets'>,
  blocks: readonly UnderlayBlock[],
): DetectedProblem | undefined {
  for (const { subnet } of subnets) {
    const cidr = parseCidr(subnet);
    const block = cidr && blocks.find((one) => overlaps(one.cidr, cidr));
    if (block === undefined) continue;
    const fields = { name: spec.name, subnet, other: block.text };
    const problem = createProblem(`subnet_overlap/${spec.ingress ? 'ingress' : 'network'}`, fields);
    return block.isServer ? { ...problem, severity: 'warning' } : problem;
  }
  return undefined;
}
