/** The resolver that tasks see at 127.0.0.11: names of their networks, and the host's upstreams. */

export { NAME_SERVER_ADDRESS } from '../../model/resolv-conf.ts';
export { AnswerCache } from './core/answer-cache.ts';
export { NameDirectory, NameView } from './core/name-directory.ts';
export { canonicalName, NameIndex, type Names } from './core/name-table.ts';
export type { NamedEndpoint, NamedService } from './core/service-names.ts';
export { needsForwarder, parseUpstreams, usableUpstreams } from './core/upstreams.ts';
export { isResponding } from './io/forwarder.ts';
export { LoopGuard } from './io/loop-guard.ts';
export { NameServer, type NameServerSockets, type NameServerStats } from './io/name-server.ts';
export type { NamespaceFaults } from './io/query-faults.ts';
export type { ServerGroup } from './io/server-groups.ts';
export { BYTECODE as NAMES_BYTECODE } from './wire/bytecode.ts';
export { isEncodableName } from './wire/dns.ts';
export { DNS_PORT, encodeReplyPacket } from './wire/reply-packet.ts';
