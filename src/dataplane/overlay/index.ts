export { FlowCounts } from '../core/flow-counts.js';
export * from '../core/policy.js';
export { type Mac, parseMac } from '../wire/ethernet.js';
export {
  newOverlayCounters,
  type OverlayStats,
  readOverlayStats,
  TOTAL_INDEX,
} from './core/counters.js';
export { LANE_PORT, programVteps, type TablesUpdate } from './core/diff.js';
export type { FloodKind } from './core/flood-limiter.js';
export { IncrementalTables } from './core/incremental-tables.js';
export { ingressAddress6, ingressSubnets } from './core/ingress-addresses.js';
export { packetBytes } from './core/inner.js';
export {
  type DeriveStats,
  type LocalPort,
  type OverlayService,
  type OwnerState,
  parseIdentity,
  segmentMtuBytes,
} from './core/inputs.js';
export { type AddressFamily, overlayMtuBytes, UNDERLAY_MTU_AMPLE_BYTES } from './core/mtu.js';
export type { PolicyEvaluator } from './core/policy-stage.js';
export { emitTooBig, errorFrameBytes, maySendTooBig, writeProhibited } from './core/replies.js';
export { type TableRowTypes, type TablesChange, vipRowKey } from './core/table-writer.js';
export {
  type EndpointIdentity,
  isSuperseded,
  NO_TABLES,
  type Tables,
  tablesDigest,
  VIP_MAC,
  VIP_MAC_TEXT,
} from './core/tables.js';
export { resetFrameBytes, writeReset } from './core/tcp-reset.js';
export { DEFAULT_SEGMENT_LIMITS } from './core/vtep.js';
export { deriveIdentityMac } from './io/identity-mac.js';
export {
  decodeEndpointRecord,
  type EndpointRecord,
  encodeEndpointRecord,
  endpointStateOf,
} from './wire/endpoint-record.js';
