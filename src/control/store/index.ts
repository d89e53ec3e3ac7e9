/** Replicated store of the cluster's objects: a deterministic state machine over the raft log. */

export { addressShortage, countAddresses, isTaskTableFull } from './core/capacity.js';
export type { Command, CommandBody, Transaction } from './core/command.js';
export { decide, isCommand } from './core/decide.js';
export { checkBlob } from './core/decide-blob.js';
export { checkClusterSpec } from './core/decide-cluster.js';
export * from './core/decide-encryption.js';
export { attachProxies } from './core/decide-http.js';
export { nodesWithoutIngress } from './core/decide-ingress.js';
export { isKeyStepDue } from './core/decide-keys.js';
export { findStoredNetwork } from './core/decide-network.js';
export { checkDeployLock, describeStack } from './core/decide-release.js';
export { isNewStatus } from './core/decide-task.js';
export { isTrustDue } from './core/decide-trust.js';
export { clusterOf, secretsOf } from './core/decision.js';
export { attachGateways } from './core/gateways.js';
export { GrantLists } from './core/grant-lists.js';
export { describeEndpoint, optionalTermsOf } from './core/grant-terms.js';
export type { StackTable } from './core/indexes.js';
export {
  checkManagerLevel,
  clusterLevel,
  levelObstacles,
  levelRefusal,
  nextLevel,
} from './core/level.js';
export * from './core/machine.js';
export { shouldMoveIngress } from './core/move-ingress.js';
export { checkNetworkSpec } from './core/network-spec.js';
export {
  constraintsInTheWay,
  describePortHolders,
  serviceProblem,
  withNodeProblem,
} from './core/problems.js';
export { describeRoom } from './core/room.js';
export { blocksOfNode, serverBlocks, subnetConflict, underlayBlocks } from './core/routes.js';
export type { ClusterSecrets, SecretRow } from './core/rows.js';
export { checkStoredSpec } from './core/service-spec.js';
export {
  ONLY_ROW,
  type ReadonlyState,
  type StateSnapshot,
  type StoreChange,
} from './core/state.js';
export { checkDefaultPools } from './core/subnets.js';
export { movedVipWarnings } from './core/virtual-ips.js';
export { listNewSharers } from './core/volume-sharing.js';
export type { BatchItem } from './wire/batch.js';
