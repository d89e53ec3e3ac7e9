import ipaddr from 'ipaddr.js';
import * as z from 'zod';
import { assert } from '../../../base/assert.ts';
import { attempt } from '../../../base/attempt.ts';
import { isDottedDecimal } from '../../../base/ip-address.ts';
import { grantSchema } from '../../../model/endpoint-grants.ts';
import { formatMac, MAC_GROUP_BIT_HIGH, macHigh, parseMac } from '../../wire/ethernet.ts';
import { VNI_MAX } from '../../wire/vxlan.ts';

/** Size of an encoded record without its grant; an endpoint with a few aliases needs a quarter. */
export const ENDPOINT_RECORD_BYTES_MAX = 2048;
const GRANT_BYTES_MAX = 2048;
export const ENDPOINT_ADDRESSES_MAX = 8;
export const ENDPOINT_ALIASES_MAX = 32;
const NAME_CHARACTERS_MAX = 255;

/** A unicast MAC in canonical form: lower case. */
const mac = z.string().refine((text) => {
  const value = parseMac(text);
  if (value === undefined || value === 0) return false;
  return formatMac(value) === text && (macHigh(value) & MAC_GROUP_BIT_HIGH) === 0;
});

type State = 'starting' | 'ready' | 'draining';

const cidr = z.string().max(64).refine(isCanonicalCidr);
const name = z.string().min(1).max(NAME_CHARACTERS_MAX);

const schema = z.object({
  version: z.literal(1),
  networkId: z.string().min(1).max(64),
  vni: z.int().min(0).max(VNI_MAX),
  /** `02:42:0a:00:01:05`. */
  mac,
  /**
   * The destination MAC that other nodes write into frames for this endpoint; see `deriveIdentityMac`. Without it they
   * write `mac`.
   */
  identityMac: mac.exactOptional(),
  /** `10.0.1.5/24`, `fd00::5/64`. */
  addresses: z.array(cidr).max(ENDPOINT_ADDRESSES_MAX).readonly(),
  name,
  aliases: z.array(name).max(ENDPOINT_ALIASES_MAX).readonly(),
  /** Underlay address and UDP port of the node's VTEP. */
  vtepAddress: z.string().max(64).refine(isCanonicalAddress),
  vtepPort: z.int().min(1).max(0xffff),
  /** Unix milliseconds; in a conflict over an address the older endpoint wins. */
  createdAtMs: z.int().min(0),
  /** Absent if the endpoint is no service task. */
  service: z
    .object({
      id: z.string().min(1).max(64),
      name,
      taskId: z.string().min(1).max(64),
      /** Replica number from 1; 0 for services with one task per node. */
      slot: z.int().min(0),
      /** The task's spec version. */
      version: z.int().min(0).exactOptional(),
    })
    .readonly()
    .exactOptional(),
  /**
   * `ready`: running and healthy; `draining`: keeps its flows but gets no new ones. Absent: `ready`,
   * as for endpoints without health checks. A state of a newer version is read as `draining`.
   */
  state: name
    .transform((text): State => (text === 'starting' || text === 'ready' ? text : 'draining'))
    .exactOptional(),
  /** A task's hostname, after template expansion. Absent on the ingress network, which has no names. */
  hostname: name.exactOptional(),
  /** Only in state `starting`: the task runs and has passed its health check, but is not ready yet. */
  isWaiting: z.literal(true).exactOptional(),
  /** The endpoint is its node's router for the network's routes (ADR 87). */
  isGateway: z.literal(true).exactOptional(),
  /** Its node's active health checks fail: excluded from load balancing while others are healthy. */
  isFailing: z.literal(true).exactOptional(),
  /** Its node's data path also serves new flows to it while the agent is not running. */
  outlivesAgent: z.literal(true).exactOptional(),
  /**
   * Whether UDP datagrams may be forwarded with the client's source address, because the task's
   * replies are routed back through the ingress network. Absent: no.
   */
  answersDatagrams: z.boolean().exactOptional(),
  /** The same for IPv6 clients; implies `answersDatagrams`. */
  answersDatagrams6: z.boolean().exactOptional(),
  /** Absent until the swarm enforces trust. */
  grant: grantSchema.exactOptional(),
});

/**
 * Description of one endpoint, distributed by its node through gossip as JSON. Unknown fields are
 * ignored, so that newer versions can add some. Addresses and MAC are in canonical form and can be
 * compared as strings.
 */
export type EndpointRecord = Readonly<z.output<typeof schema>>;

/**
 * State of an endpoint for load balancing, given the gossip state of its node. A task that cannot answer gets no new
 * flows but keeps the existing ones: its agent may be back soon, and a node that appears dead may only be partitioned.
 */
export function endpointStateOf(
  { state = 'ready', service, outlivesAgent }: EndpointRecord,
  ownerState: string | undefined,
): State {
  if (ownerState === 'dead') return 'draining';
  const isPaused = ownerState === 'restarting' && service !== undefined && outlivesAgent !== true;
  return isPaused && state === 'ready' ? 'draining' : state;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true });

/** Asserts that the record is valid: it is this node's own. */
export function encodeEndpointRecord(record: EndpointRecord): Uint8Array {
  assert(schema.safeParse(record).success, 'endpoint record is valid');
  const fits = (fields: object) =>
    Buffer.byteLength(JSON.stringify({ ...fields, grant: undefined })) <= ENDPOINT_RECORD_BYTES_MAX;
  // If aliases fill the record, the endpoint still works without its optional names.
  const sent = fits(record) ? record : { ...record, hostname: undefined, isWaiting: undefined };
  assert(sent === record || fits(sent), 'endpoint record fits its limit');
  return encoder.encode(JSON.stringify(sent));
}

/** @returns `undefined` if the bytes are no valid record of version 1; never throws. */
export function decodeEndpointRecord(bytes: Uint8Array): EndpointRecord | undefined {
  if (bytes.length > ENDPOINT_RECORD_BYTES_MAX + GRANT_BYTES_MAX) return undefined;
  const record = attempt(() => schema.safeParse(JSON.parse(decoder.decode(bytes))).data);
  return record?.grant || bytes.length <= ENDPOINT_RECORD_BYTES_MAX ? record : undefined;
}

function isCanonicalAddress(text: string): boolean {
  if (isDottedDecimal(text)) return true;
  const parsed = text.includes('%') ? undefined : attempt(() => ipaddr.IPv6.parse(text));
  return parsed?.isIPv4MappedAddress() === false && parsed.toString() === text;
}

function isCanonicalCidr(text: string): boolean {
  const match = /^(?<address>[0-9a-f.:]+)\/(?<bits>0|[1-9][0-9]{0,2})$/.exec(text);
  const { address = '', bits = '' } = match?.groups ?? {};
  return isCanonicalAddress(address) && Number(bits) <= (address.includes(':') ? 128 : 32);
}
