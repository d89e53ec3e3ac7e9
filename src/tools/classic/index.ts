/** The classic Swarm API: the container engines of all nodes as one. */
export { CLASSIC_STRATEGIES, type ClassicStrategy } from './core/scheduler.js';
export type { ClassicBackend, ClassicMember } from './io/cluster.js';
export { type ClassicFallback, ClassicServer } from './io/server.js';
export { discoveryLabel, isDiscoveryLabel, parseDiscovery } from './wire/discovery.js';
