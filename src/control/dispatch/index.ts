/** Sessions between agents and managers (`shoal-dispatch/1`): assignments, requests, node health. */

export type {
  AssignmentsSource,
  AssignmentTables,
  SharedAssignments,
} from './core/assignments.js';
export type { MembershipState } from './core/liveness.js';
export type { PeerFacts } from './io/agent-session.js';
export { refuseExpired } from './io/agent-session.js';
export {
  ASSIGNMENTS_NAME,
  savedDataPathPort,
  savedEra,
  savedTasks,
} from './io/assignments-file.js';
export {
  type DispatchBackend,
  Dispatcher,
  type DispatcherStats,
  type StoreRowChange,
} from './io/dispatcher.js';
export { findOtherAgent } from './io/other-agent.js';
export { Session, type SessionConfig, type SessionEnd } from './io/session.js';
export type { ClusterFacts, NodeEntry } from './wire/messages.js';
