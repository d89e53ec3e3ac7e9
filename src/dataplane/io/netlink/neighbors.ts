/** Reads a neighbour table, rtnetlink(7). The offsets are those of linux/neighbour.h. */
import { decodeAddress, encodeAddress } from './addresses.ts';
import { attribute, decodeAttributes, NLM_F_DUMP, RTM, u8, u32 } from './message.ts';
import { Netlink } from './socket.ts';

const NDMSG = { link: 4, state: 8, bytes: 12 };
const NDA = { DST: 1, CACHEINFO: 3 };
const NTF_USE = 1;
/** NUD_INCOMPLETE, REACHABLE, STALE, DELAY, PROBE, FAILED and PERMANENT. */
const STATES: Partial<Record<number, NeighborEntry['state']>> = {
  1: 'resolving',
  2: 'reachable',
  4: 'stale',
  8: 'stale',
  16: 'stale',
  32: 'failed',
  128: 'reachable',
};
/** `ndm_used` is an age in ticks of USER_HZ. */
const USED = { offset: 4, tickMs: 10 };

export interface NeighborEntry {
  readonly link: number;
  readonly address: string;
  readonly state: 'reachable' | 'stale' | 'resolving' | 'failed';
  /** The time since the last packet to it. */
  readonly idleMs: number;
}

/** @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, SYS_CALL_FAILED. */
export function listNeighbors(netns: string | undefined): NeighborEntry[] {
  using netlink = new Netlink(netns);
  const request = { what: 'list neighbours', type: RTM.GETNEIGH, flags: NLM_F_DUMP };
  return netlink.query({ ...request, parts: [Buffer.alloc(NDMSG.bytes)] }).flatMap((body) => {
    const state = STATES[body.readUInt16LE(NDMSG.state)];
    const values = decodeAttributes(body, NDMSG.bytes);
    const [address, ages] = [values.get(NDA.DST), values.get(NDA.CACHEINFO)];
    if (!state || !address || !ages) return [];
    const idleMs = USED.tickMs * ages.readUInt32LE(USED.offset);
    return {
      link: body.readUInt32LE(NDMSG.link),
      address: decodeAddress(address),
      state,
      idleMs,
    };
  });
}

/**
 * Maps each address whose MAC a namespace has asked for in vain to the milliseconds since its last packet to it.
 *
 * @throws The errors of `listNeighbors`.
 */
export function listUnresolvedNeighbors(netns: string): Map<string, number> {
  const unresolved = listNeighbors(netns).filter(
    ({ state }) => state === 'resolving' || state === 'failed',
  );
  return new Map(unresolved.map(({ address, idleMs }) => [address, idleMs]));
}

/** Makes the kernel resolve or confirm a neighbour as if a packet were waiting for it. A static entry becomes dynamic. */
export function probeNeighbor(netlink: Netlink, link: number, address: string): Promise<void> {
  const { family, bytes } = encodeAddress(address);
  const parts = [u32(family, link), u8(0, 0, NTF_USE, 0), attribute(NDA.DST, bytes)];
  return netlink.upsert(`probe neighbour ${address}`, RTM.NEWNEIGH, parts);
}
