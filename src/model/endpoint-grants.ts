/** A grant is the managers' statement that a node may publish one endpoint (ADR 98). */

import * as z from 'zod';
import { withoutPrefix } from '../base/ip-address.ts';
import type { Parsed } from '../base/parsed.ts';
import { nodeIdSchema } from './value-schemas.ts';

export const GRANTED_HOSTNAME_CHARS_MAX = 255;
/** A node cannot search for a collision of this short form, because the managers choose parts of each digest's input. */
const SHORT_DIGEST_CHARS = 8;

/** These are outside the endpoint's digest, because an honest record may lack them. */
const optionalTerms = {
  hostname: z.string().max(GRANTED_HOSTNAME_CHARS_MAX).exactOptional(),
  specVersion: z.int().min(0).exactOptional(),
};

const termsSchema = z.object({ digest: z.string(), ...optionalTerms });

/** What a grant allows. `digest` is the hash of `endpointStatement`. */
export type GrantTerms = Parsed<typeof termsSchema>;

export const grantSchema = z.object({
  era: z.int().min(0),
  /** The store's version when the attachment was created. */
  serial: z.int().min(0),
  ...optionalTerms,
  /** One for each root CA, in base64. */
  signatures: z.array(z.string().max(88)).max(2).readonly(),
});

export type Grant = Readonly<z.output<typeof grantSchema>>;

export const grantListSchema = z.object({
  id: nodeIdSchema,
  /** The list says nothing about grants whose serial is above this store version. */
  version: z.int().min(0),
  /** Short digests. */
  active: z.array(z.string()),
  /** The tasks of these endpoints were told to stop. They keep their flows, and get no new ones. */
  stopping: z.array(z.string()),
});

/** The grants that one node has left. */
export type GrantList = Parsed<typeof grantListSchema>;

export type GrantStanding = 'active' | 'stopping' | 'withdrawn';

/** The fields of an endpoint record that only the managers may choose. */
export interface GrantedEndpoint {
  readonly networkId: string;
  readonly mac: string;
  readonly addresses: readonly string[];
  readonly name: string;
  readonly aliases: readonly string[];
  readonly createdAtMs: number;
  readonly service?:
    | { readonly id: string; readonly name: string; readonly taskId: string; readonly slot: number }
    | undefined;
  readonly isGateway?: boolean;
}

/** @param key The key of the endpoint's gossip record. */
export function endpointStatement(owner: string, key: string, endpoint: GrantedEndpoint): string {
  const { service } = endpoint;
  return JSON.stringify([
    owner,
    key,
    endpoint.networkId,
    endpoint.mac,
    endpoint.addresses,
    endpoint.name,
    endpoint.aliases,
    Math.floor(endpoint.createdAtMs),
    service && [service.id, service.name, service.taskId, service.slot],
    endpoint.isGateway === true,
  ]);
}

/** The string that the managers sign. */
export function grantStatement(digest: string, grant: Omit<Grant, 'signatures'>): string {
  const { era, serial, hostname, specVersion } = grant;
  return JSON.stringify(['shoal grant 1', digest, era, serial, hostname, specVersion]);
}

export const shortDigest = (digest: string): string => digest.slice(0, SHORT_DIGEST_CHARS);

export function standingIn(list: GrantList, digest: string): GrantStanding {
  const short = shortDigest(digest);
  if (list.active.includes(short)) return 'active';
  return list.stopping.includes(short) ? 'stopping' : 'withdrawn';
}

/** A node requests an attachment under this key and its former id, after the managers have lost it in a restore. */
export const REATTACHED_KEY = 'again:';

/** Returns the id by which the attachment's node knows it, which is also the key of its gossip record. */
export function localIdOf({ id, key }: { readonly id: string; readonly key: string }): string {
  return key.startsWith(REATTACHED_KEY) ? key.slice(REATTACHED_KEY.length) : id;
}

/** The managers derive a MAC with this prefix from the address, and do not accept a request for one. */
const DERIVED_MAC = '02:42:';

interface ExistingAttachment {
  readonly networkId: string;
  readonly addresses: readonly string[];
  readonly name: string;
  readonly aliases: readonly string[];
  readonly mac: string;
}

/** Returns the request that gives an attachment its addresses and names again after a restore. */
export function requestAgain(
  { networkId, addresses, name, aliases, mac }: ExistingAttachment,
  key: string,
) {
  return {
    key,
    network: networkId,
    addresses: addresses.map(withoutPrefix),
    name,
    aliases,
    ...(!mac.startsWith(DERIVED_MAC) && { mac }),
  };
}
