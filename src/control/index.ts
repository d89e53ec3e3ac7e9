/**
 * The control plane: managers replicate the swarm's state with raft. Every node, managers included, has a
 * `ManagerSession` with one of them.
 */

export type { Logger } from '../base/logger.js';
export type { ClusterFacts, NodeEntry } from './dispatch/index.js';
export {
  findOtherAgent,
  savedDataPathPort,
  savedKeptVolumes,
  savedTasks,
} from './dispatch/index.js';
export {
  authenticateManager,
  identityPath,
  joinSwarm,
  loadIdentity,
  type ManagerTrust,
  type NodeIdentity,
  publicKeyOfPeer,
  saveIdentity,
} from './identity/index.js';
export { foldersSetAside, forgetSwarm, hasStore, setStoreAside } from './manager/forget.js';
export { digestEndpoint } from './manager/grant-issuer.js';
export { Manager } from './manager/manager.js';
export * from './manager/manager-disk.js';
export type { ManagerHooks } from './manager/manager-feature.js';
export type {
  ManagerFeature,
  ManagerOptions,
  ManagerParts,
  OwnClock,
  RaftReport,
} from './manager/manager-group.js';
export * from './manager/manager-open.js';
export { ManagerSearch } from './manager/manager-search.js';
export { type Assignments, ManagerSession } from './manager/manager-session.js';
export * from './manager/recovery.js';
export { KeyStore, RaftStorageError } from './raft/index.js';
export type { StoreChange } from './store/index.js';
export { blocksOfNode, serverBlocks, subnetConflict } from './store/index.js';
export type { AssignedCertificate } from './wire/certificate-model.js';
export type { ControlAddress, NodeRegistration } from './wire/model.js';
export { CLIENT_NAME, RESTRICTED_NAME } from './wire/protocol.js';
