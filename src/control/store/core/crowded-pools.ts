import { compareText, sumOf } from '../../../base/collections.ts';
import { cidrOf } from './addresses.ts';
import { type Cidr, overlaps, subnetSize } from './ip.ts';
import { underlayBlocks } from './routes.ts';
import type { ReadonlyState } from './state.ts';
import { freeBlock, type SubnetPools } from './subnets.ts';

/**
 * If the nodes' routes leave no room in the pools, the allocator ignores all of them. Nobody can verify a node's routes,
 * so one node could thereby put new networks on the LANs of the others. This gives up only the routes of the nodes that
 * claim the most addresses. Their number doubles with each attempt, which bounds the cost in a large swarm.
 */
export function makeRoom(state: ReadonlyState, pools: Required<SubnetPools>): SubnetPools {
  const hasRoom = (avoided: readonly Cidr[]) =>
    freeBlock(pools, [...pools.taken, ...avoided]) !== undefined;
  if (hasRoom(pools.avoided)) return pools;
  const ranges = pools.defaultAddressPool.map(cidrOf);
  // Even a single address takes a whole subnet from the pool.
  const weigh = (cidr: Cidr) =>
    ranges.some((range) => overlaps(range, cidr))
      ? Number(subnetSize({ ...cidr, prefix: Math.min(cidr.prefix, pools.subnetSize) }))
      : 0;
  const widestFirst = [...state.rows('node')]
    .map((node) => ({
      node,
      size: sumOf(underlayBlocks(state, [node]), ({ cidr }) => weigh(cidr)),
    }))
    .sort((a, b) => b.size - a.size || compareText(a.node.id, b.node.id))
    .map(({ node }) => node);
  for (let ignored = 1; ignored < widestFirst.length; ignored *= 2) {
    const avoided = underlayBlocks(state, widestFirst.slice(ignored)).map(({ cidr }) => cidr);
    if (hasRoom(avoided)) return { ...pools, avoided };
  }
  return pools;
}
