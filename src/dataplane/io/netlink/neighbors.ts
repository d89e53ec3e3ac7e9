/** Reads a neighbour table, rtnetlink(7). The offsets are those of linux/neighbour.h. */
import { decodeAddress } from './addresses.js';
import { decodeAttributes, NLM_F_DUMP, RTM } from './message.js';
import { Netlink } from './socket.js';

const NDMSG = { state: 8, bytes: 12 };
const NDA = { DST: 1, CACHEINFO: 3 };
const NUD = { INCOMPLETE: 0x01, FAILED: 0x20 };
/** `ndm_used` is an age in ticks of USER_HZ. */
const USED = { offset: 4, tickMs: 10 };

/**
 * Maps each address whose MAC a namespace has asked for in vain to the milliseconds since its last packet to it.
 *
 * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, SYS_CALL_FAILED.
 */
export function listUnresolvedNeighbors(netns: string): Map<string, number> {
  const netlink = new Netlink(netns);
  const request = { what: 'list neighbours', type: RTM.GETNEIGH, flags: NLM_F_DUMP };
  const idleMs = new Map<string, number>();
  try {
    for (const body of netlink.query({ ...request, parts: [Buffer.alloc(NDMSG.bytes)] })) {
      if ((body.readUInt16LE(NDMSG.state) & (NUD.INCOMPLETE | NUD.FAILED)) === 0) continue;
      const values = decodeAttributes(body, NDMSG.bytes);
      const [address, ages] = [values.get(NDA.DST), values.get(NDA.CACHEINFO)];
      if (address && ages)
        idleMs.set(decodeAddress(address), USED.tickMs * ages.readUInt32LE(USED.offset));
    }
  } finally {
    netlink.close();
  }
  return idleMs;
}
