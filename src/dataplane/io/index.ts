export type { EncryptionKeys, ReplayMark } from '../core/encryption.js';
export type { PacketIo, PacketIoConfig, PacketIoKind, PacketIoStats } from '../core/packet-io.js';
export { chooseSource, DriverVteps, NO_SOURCE, type VtepSource } from '../core/vtep-source.js';
export { LANES_MAX } from '../wire/encrypted.js';
export { type AeadKey, openAeadKey } from './aead-key.js';
export { addClientRoutes, CLIENT_TABLE } from './client-routes.js';
export { NOT_INSTALLED, runCommand } from './command.js';
export { addDatagramRoutes } from './datagram-routes.js';
export { deriveEncryptionKeys, deriveSessionKey, type RingKey } from './derive-keys.js';
export { createMemoryFile, duplicate, withFileLock } from './descriptors.js';
export {
  configureEgressLink,
  egressMacOf,
  findEgressLink,
  secondAddressOf,
} from './egress-link.js';
export { type TracedDrop, traceDrops } from './firewall-trace.js';
export { filterIngressLink, type TargetPorts } from './ingress-filter.js';
export { LaneDrivers, type LaneSetup } from './lane-drivers.js';
export { configureLink, deleteLink } from './link.js';
export { lockNamespace } from './namespace-lock.js';
export { NativePacketIo } from './native.js';
export { loadNative, nativeUnavailableReason } from './native-binding.js';
export { NativeKeys } from './native-keys.js';
export {
  findLinkOfAddress,
  isAboutFloatingAddress,
  listAddresses,
  queryAddresses,
  removeAddress,
  setAddress,
  setFloatingAddress,
} from './netlink/addresses.js';
export * from './netlink/changes.js';
export { forgetUntranslated } from './netlink/conntrack.js';
export * from './netlink/filters.js';
export {
  addBridge,
  addExternalVxlan,
  addVeth,
  decodeLinkName,
  findLink,
  getLink,
  isolatePort,
  type Link,
  listLinks,
  omitLinkLocal,
  queryLink,
  removeLink,
  removeLinks,
  setLink,
} from './netlink/links.js';
export {
  attribute,
  decodeAttributes,
  type NetlinkMessage,
  NLM_F_DUMP,
  netlinkText,
  RTM,
} from './netlink/message.js';
export { queryNft, queryNftSet } from './netlink/nft-sets.js';
export { findRoute, isLocalAddress } from './netlink/route-lookup.js';
export {
  addRule,
  hasNeighbor,
  hasRoute,
  type KernelRoute,
  listRoutes,
  listRules,
  listTable,
  type RoutingRule,
  removeNeighbor,
  removeRoute,
  removeRule,
  setNeighbor,
  setRoute,
} from './netlink/routes.js';
export { ignoring, NETLINK_NETFILTER, Netlink, withNetlink } from './netlink/socket.js';
export { listSilentPeers } from './netlink/tcp-diag.js';
export {
  freeLinkName,
  inNetnsOrHere,
  linkNames,
  netnsIdentity,
  netnsPathOf,
  netnsPathOfPid,
  openTcpClientInNetns,
  openTcpListenerInNetns,
  openUdpInNetns,
} from './netns.js';
export { runNft } from './nft.js';
export { openPacketIo } from './open.js';
export { addOutboundRoutes } from './outbound-routes.js';
export { portTaken } from './portable-sys.js';
export { InheritedSockets, listeningSockets, probeTransparentSockets } from './process-sockets.js';
export { RawSocket } from './raw-socket.js';
export { applyReplayMarks, readReplayMarks, type WindowedKey } from './replay-marks.js';
export { openLaneSocket, preferNewerListener } from './reuse-port.js';
export {
  type ClientCounts,
  countClients,
  listClients,
  listeningPorts,
  listTcpConnections,
  type TcpConnections,
} from './socket-table.js';
export * from './sockets.js';
export { StaleDnat } from './stale-dnat.js';
export { readStats, STATS_FIELDS } from './stats.js';
export { catchStrayReplies } from './stray-replies.js';
export { calls, check, configured, int32, isErrno, SysError, signalEventfd } from './sys.js';
export { openPlainTap, openTap, VNET_HEADER_BYTES } from './tap.js';
