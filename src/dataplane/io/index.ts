export type { CipherImplementation, EncryptionKeys, ReplayMark } from '../core/encryption.js';
export type { PacketIo, PacketIoConfig, PacketIoKind, PacketIoStats } from '../core/packet-io.js';
export { chooseSource, DriverVteps, NO_SOURCE, type VtepSource } from '../core/vtep-source.js';
export { type AeadKey, openAeadKey } from './aead-key.js';
export { activeCipherBackends, detectCipherSupport } from './cipher-support.js';
export { addClientRoutes, CLIENT_TABLE } from './client-routes.js';
export { NOT_INSTALLED, runCommand } from './command.js';
export { addDatagramRoutes } from './datagram-routes.js';
export {
  deriveAgreedKey,
  deriveEncryptionKeys,
  derivePrivateKey,
  deriveSessionKey,
  type RingKey,
} from './derive-keys.js';
export { createMemoryFile, duplicate, withFileLock } from './descriptors.js';
export * from './egress-link.js';
export { type TracedDrop, traceDrops } from './firewall-trace.js';
export { filterIngressLink, type TargetPorts } from './ingress-filter.js';
export { LaneDrivers, type LaneSetup } from './lane-drivers.js';
export { configureLink, deleteLink } from './link.js';
export { addMulticastLink, routeMulticast } from './multicast-routes.js';
export { lockNamespace } from './namespace-lock.js';
export { NativePacketIo } from './native.js';
export { loadNative, nativeUnavailableReason } from './native-binding.js';
export { NativeKeys } from './native-keys.js';
export * from './netlink/addresses.js';
export * from './netlink/changes.js';
export { forgetTranslated, forgetUntranslated } from './netlink/conntrack.js';
export * from './netlink/filters.js';
export * from './netlink/links.js';
export * from './netlink/message.js';
export { listNeighbors, listUnresolvedNeighbors, probeNeighbor } from './netlink/neighbors.js';
export { hasNftTable } from './netlink/nft-batch.js';
export { queryNft, queryNftSet } from './netlink/nft-sets.js';
export {
  findDefaultRoute,
  findForwardingRoute,
  findRoute,
  INTERNET,
  isLocalAddress,
  matchRoute,
} from './netlink/route-lookup.js';
export * from './netlink/routes.js';
export { ignoring, NETLINK_NETFILTER, Netlink, withNetlink } from './netlink/socket.js';
export { listSilentPeers, listTcpPeers, listTcpSockets } from './netlink/tcp-diag.js';
export * from './netns.js';
export { replaceNftTable, runNft } from './nft.js';
export { openPacketIo } from './open.js';
export { addOutboundRoutes } from './outbound-routes.js';
export { pauseProcess } from './pause-process.js';
export { portTaken } from './portable-sys.js';
export { InheritedSockets, listeningSockets, probeTransparentSockets } from './process-sockets.js';
export { RawSocket } from './raw-socket.js';
export { applyReplayMarks, readReplayMarks, type WindowedKey } from './replay-marks.js';
export { openLaneSocket, preferNewerListener } from './reuse-port.js';
export { NETWORK_ROUTE_METRICS, routeRepliesToIngress } from './routed-replies.js';
export * from './socket-table.js';
export * from './sockets.js';
export { StaleDnat } from './stale-dnat.js';
export { readStats, STATS_FIELDS } from './stats.js';
export { catchStrayReplies } from './stray-replies.js';
export { calls, check, configured, int32, isErrno, SysError } from './sys.js';
export { createGuestTap, openPlainTap, openTap, VNET_HEADER_BYTES } from './tap.js';
export { type UplinkBinding, UplinkRouting } from './uplink-routing.js';
export { createWaker } from './waker.js';
