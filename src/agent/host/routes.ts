import { openSync, readSync } from 'node:fs';
import { ownFd } from '../../base/io/own-fd.ts';
import { ROUTES_MAX } from '../../model/swarm-model.ts';

/** 2,048 routes; a router's full table is not read. */
const TABLE_BYTES_MAX = 262_144;
/** Default routes, their halves that VPNs add, and summaries such as 10.0.0.0/8 name no particular network. */
const PREFIX_MIN = 9;
const ROW = /^(\S+)\t([\dA-F]{8})\t([\dA-F]{8})(?:\t\S+){4}\t([\dA-F]{8})\t/gm;

const formatAddress = (hex: string): string => Buffer.from(hex, 'hex').reverse().join('.');

/**
 * Destinations in the text of /proc/net/route, directly connected ones first.
 *
 * @param ignored Names of interfaces.
 */
export function parseRoutes(text: string, ignored: ReadonlySet<string>): string[] {
  const [direct, routed]: [string[], string[]] = [[], []];
  for (const [, name = '', destination = '', gateway, mask = ''] of text.matchAll(ROW)) {
    // The mask is in the host's byte order, which is little-endian on all supported machines.
    const prefix = Math.clz32(~Buffer.from(mask, 'hex').readUInt32LE());
    const address = formatAddress(destination);
    // `*`: unreachable and blackhole routes.
    if (prefix >= PREFIX_MIN && name !== '*' && !ignored.has(name))
      (gateway === '00000000' ? direct : routed).push(`${address}/${prefix}`);
  }
  return [...new Set([...direct, ...routed])].slice(0, ROUTES_MAX);
}

/** Next hops in the text of /proc/net/route, those of default routes included. */
export function parseGateways(text: string, ignored: ReadonlySet<string>): string[] {
  const gateways = [...text.matchAll(ROW)].flatMap(([, name = '', , gateway = '']) =>
    gateway === '00000000' || ignored.has(name) ? [] : gateway,
  );
  return Array.from(new Set(gateways), formatAddress);
}

/** Returns the start of /proc/net/route, which lists the main table; empty if it cannot be read. */
export function readRouteTable(): string {
  const buffer = Buffer.allocUnsafe(4096);
  let text = '';
  try {
    using table = ownFd(openSync('/proc/net/route', 'r'));
    for (let read = 1; read > 0 && text.length < TABLE_BYTES_MAX;) {
      read = readSync(table.fd, buffer);
      text += buffer.toString('latin1', 0, read);
    }
  } catch {
    return '';
  }
  return text;
}
