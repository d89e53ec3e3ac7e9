export type { PathReport } from './core/carrier.js';
export { PathCounters } from './core/counters.js';
export { needsDetour } from './core/detours.js';
export { MTU_MIN_BYTES } from './core/mtu-search.js';
export type { PeerEntry } from './core/path.js';
export type { LocalNode } from './core/path-finder.js';
export type { Detour } from './core/path-handler.js';
export { nodeTag } from './io/cipher.js';
export {
  type PathCommand,
  type PathEvent,
  PathPlane,
  type PathPlaneConfig,
  type SavedPaths,
} from './io/path-plane.js';
export type { PeerKeysUpdate } from './io/vtep-keys.js';
