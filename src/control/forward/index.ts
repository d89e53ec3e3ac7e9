/** Commands and calls between managers, mainly to the raft leader (`shoal-forward/1`). */
export { ForwardClient } from './io/client.ts';
export { ForwardClients } from './io/clients.ts';
export * from './io/leader-client.ts';
export { type ForwardMethod, NotLeader, proposeOutcome } from './io/local-calls.ts';
export { ForwardServer } from './io/server.ts';
export { ALPN_FORWARD, type LeaderHint } from './wire/messages.ts';
