/** Commands and calls between managers, mainly to the raft leader (`shoal-forward/1`). */
export { ForwardClient } from './io/client.js';
export { ForwardClients } from './io/clients.js';
export * from './io/leader-client.js';
export { type ForwardMethod, NotLeader, proposeOutcome } from './io/local-calls.js';
export { ForwardServer } from './io/server.js';
export { ALPN_FORWARD, type LeaderHint } from './wire/messages.js';
