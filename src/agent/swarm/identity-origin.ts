/** Tells the host on which a node's identity was created from a copy of its disk, by what a copy does not take along. */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod';
import { attempt } from '../../base/attempt.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import type { Parsed } from '../../base/parsed.ts';

const SERIAL_FILES = ['class/dmi/id/product_uuid', 'firmware/devicetree/base/serial-number'];
/** `NET_ADDR_PERM`: the address is neither random nor set by the user (sysfs-class-net). */
const PERMANENT = '0';

export const hostRecordSchema = z.object({
  /** Digests of the machine's serial numbers, and of the permanent MAC addresses of its network cards. */
  serials: z.array(z.string()),
  macs: z.array(z.string()),
  /** Of the data directory. It differs in a copy of the files, but not in a copy of the disk. */
  inode: z.string(),
  /** The identity has been on another host or in another directory, or that is unknown. */
  hasMoved: z.boolean().exactOptional(),
});
export type HostRecord = Parsed<typeof hostRecordSchema>;

export type Origin = 'original' | 'copy' | 'unknown';

export function describeHost(dataDir: string, sys = '/sys'): HostRecord {
  const read = (...path: string[]): string => readOrEmpty(join(sys, ...path)).trim();
  const digests = (texts: string[]): string[] =>
    texts.filter(Boolean).map((text) => createHash('sha256').update(text).digest('base64url'));
  const cards = (attempt(() => readdirSync(join(sys, 'class/net'))) ?? []).filter(
    (name) =>
      existsSync(join(sys, 'class/net', name, 'device')) &&
      read('class/net', name, 'addr_assign_type') === PERMANENT,
  );
  return {
    serials: digests(SERIAL_FILES.map((file) => read(file))),
    macs: digests(cards.map((name) => read('class/net', name, 'address'))),
    inode: String(statSync(dataDir, { bigint: true }).ino),
  };
}

/** Returns, for each kind of hardware that both have, whether it is the same. */
function compareHardware(saved: HostRecord, host: HostRecord): boolean[] {
  return (['serials', 'macs'] as const)
    .filter((kind) => saved[kind].length > 0 && host[kind].length > 0)
    .map((kind) => saved[kind].some((one) => host[kind].includes(one)));
}

export const isSameHost = (saved: HostRecord, host: HostRecord): boolean =>
  saved.inode === host.inode && !compareHardware(saved, host).includes(false);

/** Gives a verdict only if all evidence agrees: network cards get replaced, and cheap boards share a serial number. */
export function findOrigin(saved: HostRecord | undefined, host: HostRecord): Origin {
  const matches = saved ? compareHardware(saved, host) : [];
  if (saved === undefined || matches.length === 0) return 'unknown';
  if (!matches.includes(true)) return 'copy';
  return isSameHost(saved, host) && !saved.hasMoved ? 'original' : 'unknown';
}
