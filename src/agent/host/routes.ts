import { closeSync, openSync, readSync } from 'node:fs';
import { ROUTES_MAX } from '../../model/swarm-model.js';

/** 2,048 routes; a router's full table is not read. */
const TABLE_BYTES_MAX = 262_144;
/** Default routes, their halves that VPNs add, and summaries such as 10.0.0.0/8 name no particular network. */
const PREFIX_MIN = 9;

/**
 * Destinations in the text of /proc/net/route, directly connected ones first.
 *
 * @param ignored Names of interfaces.
 */
export function parseRoutes(text: string, ignored: ReadonlySet<string>): string[] {
  const row = /^(\S+)\t([\dA-F]{8})\t([\dA-F]{8})(?:\t\S+){4}\t([\dA-F]{8})\t/gm;
  const [direct, routed]: [string[], string[]] = [[], []];
  for (const [, name = '', destination = '', gateway, mask = ''] of text.matchAll(row)) {
    // The mask is in the host's byte order, which is little-endian on all supported machines.
    const prefix = Math.clz32(~Buffer.from(mask, 'hex').readUInt32LE());
    const address = Buffer.from(destination, 'hex').reverse().join('.');
    // `*`: unreachable and blackhole routes.
    if (prefix >= PREFIX_MIN && name !== '*' && !ignored.has(name))
      (gateway === '00000000' ? direct : routed).push(`${address}/${prefix}`);
  }
  return [...new Set([...direct, ...routed])].slice(0, ROUTES_MAX);
}

/** IPv4 routes of this host's main table, as `parseRoutes`; none if they cannot be read. */
export function hostRoutes(ignored: ReadonlySet<string>): string[] {
  const buffer = Buffer.allocUnsafe(4096);
  let text = '';
  let fd: number | undefined;
  try {
    fd = openSync('/proc/net/route', 'r');
    for (let read = 1; read > 0 && text.length < TABLE_BYTES_MAX; ) {
      read = readSync(fd, buffer);
      text += buffer.toString('latin1', 0, read);
    }
  } catch {
    return [];
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
  return parseRoutes(text, ignored);
}
