export type { ItemStatus } from '../../model/listings.js';
export { EGRESS_BRIDGE } from './core/egress-items.js';
export {
  type BackupExit,
  DEFAULT_PREFIX_MAX,
  FAILOVER_ROUTES,
  isOffInternet,
} from './core/failover-items.js';
export { INGRESS_IFNAME } from './core/ingress-items.js';
export { type HostItem, isPlainName, isShoalLink, itemName } from './core/items.js';
export { selectOwnedPorts, type UdpServer } from './core/source-ports.js';
export { EGRESS_OWNER, EgressBridge } from './io/egress-bridge.js';
export { EgressFailover, type FailoverTask } from './io/egress-failover.js';
export { firewallFailureLevel, hasFirewallTool } from './io/firewall-tools.js';
export { DataPortGuard, GUARD_OWNER } from './io/guard.js';
export { HostState } from './io/host-state.js';
export { IngressRouting } from './io/ingress-routing.js';
export { LateEgress } from './io/late-egress.js';
export { hasNftables, hasNftSampling } from './io/nftables.js';
export { listOutsideAttempts } from './io/outside-attempts.js';
export { acceptOnlyReplies, acceptReplies, stopAcceptingReplies } from './io/proxy-replies.js';
export { type NamespaceReach, ReachFilter } from './io/reach-filter.js';
export { removeHostState } from './io/removal.js';
export { checksPathOfReplies } from './io/reverse-path-rules.js';
export { SourcePortNat } from './io/source-port-nat.js';
export { listUnlistedFlows } from './io/unlisted-flows.js';
export { acceptUplinkReplies } from './io/uplink-replies.js';
