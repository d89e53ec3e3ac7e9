export type { ItemStatus } from '../../model/listings.ts';
export { EGRESS_BRIDGE } from './core/egress-items.ts';
export {
  type BackupExit,
  DEFAULT_PREFIX_MAX,
  FAILOVER_ROUTES,
  isOffInternet,
} from './core/failover-items.ts';
export { INGRESS_IFNAME } from './core/ingress-items.ts';
export { type HostItem, isPlainName, isShoalLink, itemName, LOOPBACK_INDEX } from './core/items.ts';
export { selectOwnedPorts, type UdpServer } from './core/source-ports.ts';
export { EGRESS_OWNER, EgressBridge, findBridgeSubnet, isEgressPort } from './io/egress-bridge.ts';
export { EgressFailover, type FailoverTask } from './io/egress-failover.ts';
export { findFirewallGap, firewallFailureLevel } from './io/firewall-tools.ts';
export { DataPortGuard, GUARD_OWNER } from './io/guard.ts';
export { HostState } from './io/host-state.ts';
export { IngressRouting } from './io/ingress-routing.ts';
export { listChains, writeChain } from './io/iptables.ts';
export { LateEgress } from './io/late-egress.ts';
export { hasNftables, hasNftSampling } from './io/nftables.ts';
export { listOutsideAttempts } from './io/outside-attempts.ts';
export { acceptOnlyReplies, acceptReplies, stopAcceptingReplies } from './io/proxy-replies.ts';
export { type NamespaceReach, ReachFilter } from './io/reach-filter.ts';
export { removeHostState } from './io/removal.ts';
export { checksPathOfReplies } from './io/reverse-path-rules.ts';
export { SourcePortNat } from './io/source-port-nat.ts';
export { listUnlistedFlows } from './io/unlisted-flows.ts';
export { acceptUplinkReplies } from './io/uplink-replies.ts';
