/** The classic Swarm API: the container engines of all nodes as one. */
export { CLASSIC_STRATEGIES, type ClassicStrategy } from './core/scheduler.ts';
export type { ClassicBackend, ClassicMember } from './io/cluster.ts';
export { type ClassicFallback, ClassicServer } from './io/server.ts';
export { discoveryLabel, isDiscoveryLabel, parseDiscovery } from './wire/discovery.ts';
