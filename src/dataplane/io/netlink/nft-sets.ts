import {
  attribute,
  decodeAttributeList,
  decodeAttributes,
  NLM_F_DUMP,
  netlinkText,
} from './message.js';
import { NETLINK_NETFILTER, Netlink } from './socket.js';

// linux/netfilter/nf_tables.h
const NFT_MSG_GETSETELEM = 0x0a0d;
const NFPROTO = { inet: 1, ip: 2, ip6: 10 };
const NFGENMSG_BYTES = 4;
const LIST = { TABLE: 1, SET: 2, ELEMENTS: 3 };
const ELEMENT = { KEY: 1, EXPIRATION: 5 };
const NFTA_DATA_VALUE = 1;

export interface NftElement {
  /** Each part of a concatenation is padded to four bytes. */
  readonly key: Buffer;
  /** 0 in a set without timeouts. */
  readonly expiresMs: number;
}

/** The elements of a set in the caller's namespace; `undefined` without the set, or without nftables. */
export function queryNftSet(
  family: keyof typeof NFPROTO,
  table: string,
  set: string,
): NftElement[] | undefined {
  let netlink: Netlink | undefined;
  try {
    netlink = new Netlink(undefined, NETLINK_NETFILTER);
    const parts = [
      Buffer.of(NFPROTO[family], 0, 0, 0),
      attribute(LIST.TABLE, netlinkText(table)),
      attribute(LIST.SET, netlinkText(set)),
    ];
    return netlink
      .query({ what: 'list an nftables set', type: NFT_MSG_GETSETELEM, flags: NLM_F_DUMP, parts })
      .flatMap((body) =>
        decodeAttributeList(decodeAttributes(body, NFGENMSG_BYTES).get(LIST.ELEMENTS)),
      )
      .map(([, element]) => {
        const values = decodeAttributes(element);
        return {
          key: decodeAttributes(values.get(ELEMENT.KEY)).get(NFTA_DATA_VALUE) as Buffer,
          expiresMs: Number(values.get(ELEMENT.EXPIRATION)?.readBigUInt64BE() ?? 0),
        };
      });
  } catch {
    return undefined;
  } finally {
    netlink?.close();
  }
}
