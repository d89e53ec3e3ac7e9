import ipaddr from 'ipaddr.js';
import { assert } from '../../base/assert.ts';
import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { canonicalAddress } from '../../base/ip-address.ts';

/** A member's address and port, for UDP and TCP. */
export interface MemberEndpoint {
  /** In the form of `canonicalAddress`, so that equal addresses are equal strings. */
  readonly address: string;
  readonly port: number;
}

/**
 * Layout, big-endian:
 *
 *  +--------+------------------+--------+--------+
 *  |4 or 16 |   address bytes  |      port       |
 *  +--------+------------------+--------+--------+
 */
export function encodeEndpoint(writer: ByteWriter, endpoint: MemberEndpoint): void {
  const bytes = addressBytes(endpoint.address);
  assert(bytes !== undefined, 'endpoints on the wire are address literals');
  writer.u8(bytes.length);
  writer.bytes(bytes);
  writer.u16(endpoint.port);
}

/** Returns `undefined` for an invalid address length, an unspecified address, or port 0. */
export function decodeEndpoint(reader: ByteReader): MemberEndpoint | undefined {
  const length = reader.u8();
  if (length !== 4 && length !== 16) return undefined;
  const bytes = reader.bytes(length);
  const port = reader.u16();
  if (reader.failed || port === 0 || bytes.every((byte) => byte === 0)) return undefined;
  return { address: addressText(bytes), port };
}

export function endpointBytes(endpoint: MemberEndpoint): number {
  return (endpoint.address.includes(':') ? 16 : 4) + 3;
}

export function sameEndpoint(a: MemberEndpoint, b: MemberEndpoint): boolean {
  return a.port === b.port && a.address === b.address;
}

function addressBytes(address: string): Uint8Array | undefined {
  const canonical = canonicalAddress(address);
  if (canonical === undefined) return undefined;
  if (canonical.includes(':')) return Uint8Array.from(ipaddr.IPv6.parse(canonical).toByteArray());
  // Each update in each packet passes here, and `split` would take a tenth of the member's time.
  const bytes = new Uint8Array(4);
  for (let i = 0, part = 0; i < canonical.length; i++) {
    if (canonical[i] === '.') part++;
    else bytes[part] = 10 * (bytes[part] as number) + Number(canonical[i]);
  }
  return bytes;
}

function addressText(bytes: Uint8Array): string {
  if (bytes.length === 4) return bytes.join('.');
  return canonicalAddress(ipaddr.fromByteArray([...bytes]).toString()) ?? '::1';
}
