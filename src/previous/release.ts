/** The only release whose nodes can share a swarm with this one, and be upgraded without a restart of their tasks. */
export const PREVIOUS_RELEASE = '0.9.0';
