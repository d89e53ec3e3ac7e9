/** ALPN names on the control port. */
export const ALPN_CA = 'shoal-ca/1';
export const ALPN_DISPATCH = 'shoal-dispatch/1';
/** Managers use these two among themselves, for raft messages and for snapshots. */
export const ALPN_RAFT = 'shoal-raft/2';
export const ALPN_RAFT_SNAPSHOT = 'shoal-raft-snapshot/2';
/** Certificate names of the node roles; clients of the control port require the manager's. */
export const MANAGER_NAME = 'swarm-manager';
export const WORKER_NAME = 'swarm-worker';
/** Organizational units (OU) of client and server certificates for the Docker API over TCP. */
export const CLIENT_NAME = 'swarm-client';
export const API_NAME = 'swarm-api';
/** The OU of the certificates of viewers and deployers, and the common name of their issuer. */
export const RESTRICTED_NAME = 'swarm-restricted';
