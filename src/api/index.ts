export * from './core/backend.js';
export { isSameRequest, toStoredSpec } from './core/equal-spec.js';
export { resolve as resolveReference } from './core/references.js';
export { countTasks } from './core/selection.js';
export { checkServiceSpec, serviceWarnings } from './core/service-spec.js';
export type { SwarmManager } from './core/swarm-manager.js';
export * from './io/call.js';
export type * from './io/container-backend.js';
export { admitCredential, admitUnlisted } from './io/credentials.js';
export { admitPins } from './io/deployer.js';
export { HOP_HEADER } from './io/gateway.js';
export { longOperation, watchClose } from './io/long-operation.js';
export { isLocalPortForward, type TaskPorts } from './io/port-forward.js';
export { PEER_HEADER, PEER_ROLE_HEADER, type SwarmNodes } from './io/routes/other-nodes.js';
export { SHOAL_PREFIX } from './io/routes/shoal.js';
export { ApiServer } from './io/server.js';
export { listenOnSocket, removeStaleSocket } from './io/socket.js';
export type { TcpListener, TlsMaterial } from './io/tcp.js';
export { TunnelPool } from './io/tunnel-pool.js';
export {
  askAgent,
  forward,
  openRequest,
  requestChunks,
  requestJson,
  requestOperation,
  requestStream,
  type Upstream,
} from './io/upstream.js';
export type { clusterJson } from './wire/cluster-json.js';
export * from './wire/errors.js';
export { read as readBody } from './wire/fields.js';
export type { HostContainer } from './wire/host-container-json.js';
export { readNetworkSpec } from './wire/network-requests.js';
export type { nodeJson } from './wire/node-json.js';
export type * from './wire/records.js';
export type { behindJson, serviceJson } from './wire/service-json.js';
export { readServiceSpec } from './wire/service-requests.js';
export { API_VERSION, API_VERSION_COMMON } from './wire/system-json.js';
export type { taskJson } from './wire/task-json.js';
