/**
 * Part of each row of `pathPeers`. Without it, a data process of 0.9 that runs beside this agent would use keys for
 * encrypted networks that every member of the swarm can derive.
 */
export const PREVIOUS_PATH_PEER_FIELDS = { hasPairKeys: true } as const;
