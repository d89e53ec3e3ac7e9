import {
  attribute,
  decodeAttributeList,
  decodeAttributes,
  NFGENMSG_BYTES,
  NLM_F_DUMP,
  netlinkText,
} from './message.ts';
import { NETLINK_NETFILTER, Netlink } from './socket.ts';

// linux/netfilter/nf_tables.h
const NFT_MSG_GETSETELEM = 0x0a0d;
const NFPROTO = { inet: 1, ip: 2, arp: 3, netdev: 5, bridge: 7, ip6: 10 };
/** The first attribute of all objects is the name of their table. */
const NFTA_TABLE = 1;
const LIST = { SET: 2, ELEMENTS: 3 };
const ELEMENT = { KEY: 1, EXPIRATION: 5 };
const NFTA_DATA_VALUE = 1;

export interface NftElement {
  /** Each part of a concatenation is padded to four bytes. */
  readonly key: Buffer;
  /** 0 in a set without timeouts. */
  readonly expiresMs: number;
}

export type NftFamily = keyof typeof NFPROTO;

export function nftHeader(family: NftFamily, table: string): Buffer[] {
  return [Buffer.of(NFPROTO[family], 0, 0, 0), attribute(NFTA_TABLE, netlinkText(table))];
}

/**
 * Returns the attributes of a table's objects; `undefined` if the table or the named object does
 * not exist, or if nftables is not available.
 *
 * @param table `undefined` for a dump of the chains of all tables.
 * @param names Attributes that name a chain or a set.
 */
export function queryNftIn(
  netns: string | undefined,
  type: number,
  flags: number,
  family: NftFamily,
  table: string | undefined,
  ...names: Buffer[]
): Map<number, Buffer>[] | undefined {
  const name = table === undefined ? undefined : netlinkText(table);
  const parts = [...nftHeader(family, table ?? ''), ...names];
  try {
    using netlink = new Netlink(netns, NETLINK_NETFILTER);
    // A dump of chains has those of all tables.
    return netlink
      .query({ what: 'list nftables', type, flags, parts })
      .map((body) => decodeAttributes(body, NFGENMSG_BYTES))
      .filter((values) => name === undefined || values.get(NFTA_TABLE)?.equals(name));
  } catch {
    return undefined;
  }
}

export const queryNft = queryNftIn.bind(undefined, undefined);

/** The elements of a set, by default in the caller's namespace; `undefined` without the set, or without nftables. */
export function queryNftSet(
  family: NftFamily,
  table: string,
  set: string,
  netns?: string,
): NftElement[] | undefined {
  const name = attribute(LIST.SET, netlinkText(set));
  return queryNftIn(netns, NFT_MSG_GETSETELEM, NLM_F_DUMP, family, table, name)
    ?.flatMap((list) => decodeAttributeList(list.get(LIST.ELEMENTS)))
    .map(([, element]) => {
      const values = decodeAttributes(element);
      return {
        key: decodeAttributes(values.get(ELEMENT.KEY)).get(NFTA_DATA_VALUE) as Buffer,
        expiresMs: Number(values.get(ELEMENT.EXPIRATION)?.readBigUInt64BE() ?? 0),
      };
    });
}
