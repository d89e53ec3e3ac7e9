/** Finds the chain that drops a packet with nftables' tracing, which also covers iptables-nft, ufw and firewalld. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { decodeAttributes, NFGENMSG_BYTES, readNetlinkText } from './netlink/message.ts';
import { NETLINK_NETFILTER, Netlink } from './netlink/socket.ts';

// linux/netfilter/nfnetlink.h and nf_tables.h
const NFNLGRP_NFTRACE = 9;
const TRACE = {
  TABLE: 1,
  CHAIN: 2,
  VERDICT: 5,
  ID: 6,
  NETWORK_HEADER: 8,
  TRANSPORT_HEADER: 9,
  IIF: 10,
  OIF: 12,
  POLICY: 16,
};
const NFTA_VERDICT_CODE = 1;
const NF_DROP = 0;
const FAMILIES: Readonly<Record<number, string>> = { 1: 'inet', 2: 'ip', 7: 'bridge', 10: 'ip6' };

/** This comes before all usual chains, also those that precede defragmentation. */
const PRIORITY = -500;
/** Bounds the cost if other traffic matches too. */
const PACKETS_PER_SECOND_MAX = 500;
const PACKETS_KEPT_MAX = 256;
/** One packet causes a message for each chain that it enters or leaves, and firewalld has dozens. */
const RECEIVE_BUFFER_BYTES = 8 << 20;
/** Longer than any diagnosis. */
const LIFE_MS_MAX = 120_000;
/** The shell deletes the table when its input ends, so also after the agent was killed. */
const HOLD_TABLE = 'nft "$2" || exit; echo; read line; nft delete table inet "$1"';

export interface TracedDrop {
  readonly family: string;
  readonly table: string;
  readonly chain: string;
  /** No rule matched, and the policy of the chain is to drop. */
  readonly isPolicy: boolean;
  /** The IP header and up to 20 bytes after it. */
  readonly headers: Buffer;
  /** Indexes of links. Only forwarded packets have both. */
  readonly inputLink: number | undefined;
  readonly outputLink: number | undefined;
}

/** Expressions of nft that select packets which arrive, and packets which the host sends. */
export type TraceMatches = Readonly<Record<'prerouting' | 'output', readonly string[]>>;

/**
 * Reports the drops of matching packets, and of those that other traces select. A burst may lose some reports. A
 * temporary table marks the packets, and changes no verdict.
 *
 * @returns A function that ends the trace, or `undefined` if the host cannot trace.
 */
export async function traceDrops(
  matches: TraceMatches,
  onDrop: (drop: TracedDrop) => void,
): Promise<(() => Promise<void>) | undefined> {
  const table = `shoal_trace_${randomBytes(4).toString('hex')}`;
  const holder = spawn('sh', ['-c', HOLD_TABLE, 'shoal', table, rulesetOf(table, matches)], {
    stdio: ['pipe', 'pipe', 'ignore'],
    timeout: LIFE_MS_MAX,
    killSignal: 'SIGKILL',
  });
  const ended = new Promise<false>((resolve) => {
    for (const event of ['close', 'error']) holder.on(event, () => resolve(false));
  });
  const loaded = new Promise<true>((resolve) => holder.stdout.on('data', () => resolve(true)));
  if (!(await Promise.race([loaded, ended]))) return undefined;
  let netlink: Netlink | undefined;
  const stop = async () => {
    netlink?.close();
    netlink = undefined;
    holder.stdin.destroy();
    await ended;
  };
  try {
    netlink = new Netlink(undefined, NETLINK_NETFILTER);
    netlink.setReceiveBuffer(RECEIVE_BUFFER_BYTES);
    const decode = createDecoder();
    netlink.subscribe([NFNLGRP_NFTRACE], ({ body }) => {
      const drop = decode(body);
      if (drop !== undefined) onDrop(drop);
    });
    return stop;
  } catch (error) {
    await stop();
    throw error;
  }
}

function rulesetOf(table: string, matches: TraceMatches): string {
  const chains = Object.entries(matches).map(([hook, expressions]) => {
    const rules = expressions.map(
      (match) =>
        `${match} limit rate ${PACKETS_PER_SECOND_MAX}/second burst ${PACKETS_PER_SECOND_MAX} packets meta nftrace set 1;`,
    );
    return `chain ${hook} { type filter hook ${hook} priority ${PRIORITY}; ${rules.join(' ')} };`;
  });
  return `table inet ${table} { ${chains.join(' ')} }`;
}

/** The kernel describes a packet only in its first message from each base chain. */
function createDecoder(): (body: Buffer) => TracedDrop | undefined {
  const packets = new Map<number | undefined, Map<number, Buffer>>();
  return (body) => {
    const message = decodeAttributes(body, NFGENMSG_BYTES);
    const id = message.get(TRACE.ID)?.readUInt32BE();
    if (message.has(TRACE.NETWORK_HEADER)) {
      if (packets.size >= PACKETS_KEPT_MAX) packets.clear();
      packets.set(id, message);
    }
    const policy = message.get(TRACE.POLICY);
    const verdict = policy ?? decodeAttributes(message.get(TRACE.VERDICT)).get(NFTA_VERDICT_CODE);
    const [packet, family] = [packets.get(id), FAMILIES[body[0] ?? 0]];
    if (verdict?.readInt32BE() !== NF_DROP || !packet || !family) return undefined;
    const headers = [TRACE.NETWORK_HEADER, TRACE.TRANSPORT_HEADER];
    return {
      family,
      table: readNetlinkText(message.get(TRACE.TABLE)),
      chain: readNetlinkText(message.get(TRACE.CHAIN)),
      isPolicy: policy !== undefined,
      headers: Buffer.concat(headers.flatMap((type) => packet.get(type) ?? [])),
      inputLink: packet.get(TRACE.IIF)?.readUInt32BE(),
      outputLink: packet.get(TRACE.OIF)?.readUInt32BE(),
    };
  };
}
