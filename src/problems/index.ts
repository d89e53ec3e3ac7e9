/** The one list of problems, and the overview of a swarm (ADR 47). `agent/problems` gathers the facts. */
export type { Facts, NodeFacts, ServiceFacts } from './core/facts.js';
export { buildOverview, judgeHealth } from './core/overview.js';
export * from './wire/codes.js';
export * from './wire/node-report.js';
export type * from './wire/overview.js';
