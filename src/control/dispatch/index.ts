/** Sessions between agents and managers (`shoal-dispatch/1`): assignments, requests, node health. */

export type { AssignmentTables, SharedAssignments } from './core/assignments.js';
export type { MembershipState } from './core/liveness.js';
export { refuseExpired } from './io/agent-session.js';
export * from './io/assignments-file.js';
export { type DispatchBackend, Dispatcher } from './io/dispatcher.js';
export { findOtherAgent } from './io/other-agent.js';
export { Session, type SessionConfig } from './io/session.js';
export type { ClusterFacts, NodeEntry } from './wire/messages.js';
