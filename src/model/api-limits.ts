/** Concurrent connections to an agent's API: on its socket, and on its TCP port. */
export const CONNECTIONS_MAX = 1024;
export const TCP_CONNECTIONS_MAX = 512;
