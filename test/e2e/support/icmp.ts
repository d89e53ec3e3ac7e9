// ICMP echo from the test's own process, so that labs do not need the ping program.
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { isIP, isIPv6 } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { inNetns } from '../../../src/dataplane/io/netns.ts';
import { calls, check, int32, O_CLOEXEC } from '../../../src/dataplane/io/sys.ts';
import { setSysctl } from '../../support/sysctl.ts';

export interface PingOptions {
  readonly count?: number;
  /** Excluding the ICMP header. */
  readonly payloadBytes?: number;
  /** Hex bytes that fill the payload. */
  readonly pattern?: string;
  readonly intervalMs?: number;
  readonly timeoutMs?: number;
  readonly dontFragment?: boolean;
}

/** Arguments of socket(2), the level and number of `IP_MTU_DISCOVER`, and the type of an echo request. */
const IPV4 = { type: 'udp4', domain: 2, protocol: 1, level: 0, discover: 10, echo: 8 } as const;
const IPV6 = {
  type: 'udp6',
  domain: 10,
  protocol: 58,
  level: 41,
  discover: 23,
  echo: 128,
} as const;
const SOCK_DGRAM = 2;
const PMTUDISC_DO = 2;
const HEADER_BYTES = 8;
const SEQUENCE_OFFSET = 6;
const SEQUENCE_MAX = 0xffff;
/** Node demands a destination port, which ICMP ignores. */
const UNUSED_PORT = 1;

/**
 * Sends echo requests at an interval through an ICMP datagram socket, see icmp(7). The kernel fills in the identifier and
 * the checksum, and delivers only the replies to this socket. A reply counts if it has the request's payload.
 */
export class Pinger {
  readonly #socket: Socket;
  readonly #timer: NodeJS.Timeout;
  readonly #replies = new Set<number>();
  #sent = 0;

  constructor(netnsPath: string, address: string, options: PingOptions = {}) {
    const { count = SEQUENCE_MAX, payloadBytes = 56, intervalMs = 200, pattern } = options;
    if (isIP(address) === 0) throw new Error(`cannot ping '${address}': not an IP address`);
    const { type, domain, protocol, level, discover, echo } = isIPv6(address) ? IPV6 : IPV4;
    // A new namespace denies these sockets even to root. The setting covers both families.
    setSysctl(netnsPath, 'net.ipv4.ping_group_range', `0 ${process.getgid?.()}`);
    const fd = inNetns(netnsPath, () =>
      check(calls().socket(domain, SOCK_DGRAM | O_CLOEXEC, protocol), 'socket'),
    );
    if (options.dontFragment)
      check(calls().setsockopt(fd, level, discover, int32(PMTUDISC_DO), 4), 'setsockopt');
    const payload = Buffer.alloc(payloadBytes, pattern ?? '0123456789', 'hex');
    this.#socket = createSocket(type).bind({ fd });
    this.#socket.on('message', (reply) => {
      if (payload.equals(reply.subarray(HEADER_BYTES)))
        this.#replies.add(reply.readUInt16BE(SEQUENCE_OFFSET));
    });
    const send = () => {
      if (this.#sent === count) return;
      const header = Buffer.alloc(HEADER_BYTES);
      header[0] = echo;
      header.writeUInt16BE(++this.#sent, SEQUENCE_OFFSET);
      // A request that cannot be sent (no route, too large) counts as lost.
      this.#socket.send([header, payload], UNUSED_PORT, address, () => undefined);
    };
    this.#timer = setInterval(send, intervalMs);
    send();
  }

  get received(): number {
    return this.#replies.size;
  }

  /** Sequence numbers without a reply, up to the last reply: later requests may still be in flight. */
  get lost(): readonly number[] {
    const sent = Array.from({ length: Math.max(1, ...this.#replies) }, (_, index) => index + 1);
    return sent.filter((sequence) => !this.#replies.has(sequence));
  }

  /** Returns when `count` replies have arrived, or when a whole timeout has passed since that many requests were sent. */
  async waitForReplies(count: number, timeoutMs: number): Promise<void> {
    for (let isLast = false; !isLast && this.received < count;) {
      isLast = this.#sent >= count;
      const signal = AbortSignal.timeout(timeoutMs);
      while (this.received < count && !signal.aborted)
        await once(this.#socket, 'message', { signal }).catch(() => undefined);
    }
    // Timers fire before I/O, so a stalled process must still read the replies that have arrived.
    await nextTurn();
  }

  close(): void {
    clearInterval(this.#timer);
    this.#socket.close();
  }
}
