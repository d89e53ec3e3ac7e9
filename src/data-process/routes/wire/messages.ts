/** The health check between the data processes of a client node and a gateway. It travels in authenticated envelopes. */
import { createHash } from 'node:crypto';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';

/**
 * How well a gateway can serve a route, best first. The position is the value on the wire.
 *
 * - `ready`: the host has a specific route to the prefix. `indirect`: it uses its default route.
 * - `drained`: the node is drained. `no_route`: the host has lost its exit to the prefix, or its firewall drops the traffic.
 * - `no_address`: the host does not hold the route's source address.
 * - `not_set_up`: the gateway does not know the route yet, or has failed to apply it.
 */
export const GATEWAY_STATES = [
  'ready',
  'indirect',
  'drained',
  'no_route',
  'no_address',
  'not_set_up',
] as const;
export type GatewayState = (typeof GATEWAY_STATES)[number];

export interface GatewayReport {
  /** The gateway enforces `shoal.reach` on this network, and drops packets from senders that it does not know. */
  readonly isEnforcing: boolean;
  /** The key is the `routeId`. */
  readonly states: ReadonlyMap<number, GatewayState>;
}

export type GatewayMessage =
  /** `mayRest`: the sender stops querying while it is idle, and still wants changes. It is encoded only if set. */
  | { readonly kind: 'query'; readonly vni: number; readonly mayRest: boolean }
  | { readonly kind: 'report'; readonly vni: number; readonly report: GatewayReport };

const KINDS = ['query', 'report'] as const;

/** The ID covers the source address, so a gateway with an outdated address is not used. */
export function routeId(route: { prefix: string; address?: string | undefined }): number {
  const hash = createHash('sha256').update(`${route.prefix} ${route.address ?? ''}`);
  return hash.digest().readUInt32BE();
}

/** Receivers ignore it. A report in its place would make a gateway that receives nothing look healthy. */
export const KEEPALIVE = Uint8Array.of(0xff);

export function encodeGatewayMessage(message: GatewayMessage): Buffer {
  const writer = new ByteWriter();
  writer.u8(KINDS.indexOf(message.kind));
  writer.u32(message.vni);
  if (message.kind === 'query') {
    if (message.mayRest) writer.flag(true);
    return writer.finish();
  }
  writer.flag(message.report.isEnforcing);
  writer.u8(message.report.states.size);
  for (const [id, state] of message.report.states) {
    writer.u32(id);
    writer.u8(GATEWAY_STATES.indexOf(state));
  }
  return writer.finish();
}

/** Returns `undefined` if the message is malformed. Trailing bytes are ignored, so that later versions can add fields. */
export function decodeGatewayMessage(bytes: Uint8Array): GatewayMessage | undefined {
  const reader = new ByteReader(bytes);
  const [kind, vni] = [KINDS[reader.u8()], reader.u32()];
  if (kind === undefined || reader.failed) return undefined;
  if (kind === 'query') return { kind, vni, mayRest: reader.u8() === 1 };
  const isEnforcing = reader.flag();
  const readState = () => [reader.u32(), GATEWAY_STATES[reader.u8()] ?? 'not_set_up'] as const;
  const states = new Map(reader.list(reader.u8(), 0xff, readState));
  return reader.failed ? undefined : { kind, vni, report: { isEnforcing, states } };
}
