/** The classic Swarm API: the container engines of all nodes as one. */
export type { ClassicBackend, ClassicMember } from './io/cluster.ts';
export { type ClassicFallback, ClassicServer } from './io/server.ts';
