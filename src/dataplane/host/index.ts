export { EGRESS_BRIDGE } from './core/egress-items.js';
export { type HostItem, isPlainName, isShoalLink, nameOf } from './core/items.js';
export { EgressBridge } from './io/egress-bridge.js';
export { GUARD_OWNER, guardDataPort } from './io/guard.js';
export { HostState, type ItemStatus } from './io/host-state.js';
export { hasNftables } from './io/nftables.js';
export { acceptOnlyReplies, acceptReplies, stopAcceptingReplies } from './io/proxy-replies.js';
export { type NamespaceReach, ReachFilter } from './io/reach-filter.js';
export { removeHostState } from './io/removal.js';
