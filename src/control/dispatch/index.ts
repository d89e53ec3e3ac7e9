/** Sessions between agents and managers (`shoal-dispatch/1`): assignments, requests, node health. */

export type { AssignmentTables, SharedAssignments } from './core/assignments.ts';
export type { MembershipState } from './core/liveness.ts';
export { refuseExpired } from './io/agent-session.ts';
export * from './io/assignments-file.ts';
export { type DispatchBackend, Dispatcher } from './io/dispatcher.ts';
export { findOtherAgent } from './io/other-agent.ts';
export { Session, type SessionConfig } from './io/session.ts';
export type { ClusterFacts, NodeEntry } from './wire/messages.ts';
