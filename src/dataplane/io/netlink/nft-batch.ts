/** Copies tables of nftables through netlink; linux/netfilter/nf_tables.h. */
import { chunks } from '../../../base/collections.ts';
import { attribute, be16, NLM_F_CREATE, NLM_F_DUMP, netlinkText, u32 } from './message.ts';
import { type NftFamily, nftHeader, queryNftIn } from './nft-sets.ts';
import type { NetlinkRequest } from './socket.ts';

/** Each kind has three message types in a row: NEW, GET and DEL. */
const NEW = {
  TABLE: 0x0a00,
  CHAIN: 0x0a03,
  RULE: 0x0a06,
  SET: 0x0a09,
  ELEMENTS: 0x0a0c,
  OBJECT: 0x0a12,
};
const NLM_F_APPEND = 0x800;
const SET = { NAME: 2, ID: 10 };
/** The attributes that define an object, without its handle and counts. Each kind refers only to those before it. */
const DEFINING = [
  [NEW.CHAIN, [3, 4, 5, 7]],
  [NEW.OBJECT, [2, 3, 4]],
  [NEW.SET, [2, 3, 4, 5, 9, 11, 13]],
  [NEW.ELEMENTS, [2, 3]],
  [NEW.RULE, [2, 4]],
] as const;
/** An attribute has at most 64 KiB. */
const MESSAGE_PORTS_MAX = 1024;

export type NftTable = readonly [family: NftFamily, name: string];

function changeOf([family, name]: NftTable, type: number, ...parts: Buffer[]): NetlinkRequest {
  const flags = type === NEW.RULE ? NLM_F_CREATE | NLM_F_APPEND : NLM_F_CREATE;
  return { what: `load table ${name}`, type, flags, parts: [...nftHeader(family, name), ...parts] };
}

export function hasNftTable(netns: string, table: NftTable): boolean {
  return Boolean(queryNftIn(netns, NEW.TABLE + 1, 0, ...table)?.length);
}

export const encodeDeletion = (table: NftTable): NetlinkRequest => ({
  ...changeOf(table, NEW.TABLE + 2),
  flags: 0,
});

/** Returns the requests that create a copy of a table; `undefined` if it cannot be read. */
export function dumpNftTable(netns: string, table: NftTable): NetlinkRequest[] | undefined {
  const dump = (type: number, ...names: Buffer[]) =>
    queryNftIn(netns, type + 1, NLM_F_DUMP, ...table, ...names) ?? [undefined];
  const dumpElements = (set?: Map<number, Buffer>) =>
    dump(NEW.ELEMENTS, attribute(SET.NAME, set?.get(SET.NAME) ?? Buffer.of()));
  const requests = [changeOf(table, NEW.TABLE)];
  for (const [type, kept] of DEFINING)
    for (const object of type === NEW.ELEMENTS ? dump(NEW.SET).flatMap(dumpElements) : dump(type)) {
      if (object === undefined) return undefined;
      const parts = object
        .entries()
        .filter(([one]) => (kept as readonly number[]).includes(one))
        .map(([one, value]) => attribute(one, value))
        .toArray();
      if (type === NEW.SET) parts.push(attribute(SET.ID, u32(requests.length)));
      requests.push(changeOf(table, type, ...parts));
    }
  return requests;
}

export function encodePortElements(table: NftTable, set: string, ports: readonly number[]) {
  // The value is the data of the key of an element, and each of these attributes has the number 1.
  const elementOf = (port: number) => attribute(1, attribute(1, attribute(1, be16(port))));
  const name = attribute(SET.NAME, netlinkText(set));
  return chunks(ports, MESSAGE_PORTS_MAX).map((some) =>
    changeOf(table, NEW.ELEMENTS, name, attribute(3, ...some.map(elementOf))),
  );
}
