export { newOverlayCounters, type OverlayStats, readOverlayStats } from './core/counters.js';
export {
  collectEndpoints,
  type DeriveStats,
  deriveTables,
  type LocalPort,
  type OverlayInputs,
  type OverlayService,
  segmentMtuBytes,
} from './core/derive.js';
export {
  diffTables,
  NOTHING_PUBLISHED,
  type PublishedTables,
  programVteps,
  type TablesUpdate,
} from './core/diff.js';
export { ingressAddress6, ingressSubnets } from './core/ingress-addresses.js';
export { type AddressFamily, overlayMtuBytes } from './core/mtu.js';
export { type Tables, tablesDigest, VIP_MAC_TEXT } from './core/tables.js';
export type { VipFlowObserver } from './core/vip-flows.js';
export type { VipOutliers } from './core/vip-services.js';
export { DEFAULT_SEGMENT_LIMITS, Vtep } from './core/vtep.js';
export {
  decodeEndpointRecord,
  type EndpointRecord,
  encodeEndpointRecord,
  endpointStateOf,
} from './wire/endpoint-record.js';
