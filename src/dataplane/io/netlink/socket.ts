import { close, closeSync } from 'node:fs';
import { assert } from '../../../base/assert.ts';
import { attempt } from '../../../base/attempt.ts';
import { type Poll, pollReadable } from '../../../base/io/ffi.ts';
import { ACCEPT, BPF, DROP } from '../../wire/socket-filters.ts';
import { inNetnsOrHere } from '../netns.ts';
import {
  AF,
  attachFilter,
  findLinkIndex,
  openSocket,
  SOCK,
  socketDrops,
  trySocketOption,
} from '../sockets.ts';
import { calls, check, errnoError, isErrno } from '../sys.ts';
import {
  decodeAttributes,
  decodeNetlinkMessages,
  encodeNetlinkMessage,
  type NetlinkMessage,
  NLM_F_CREATE,
  NLM_F_DUMP,
  NLM_F_EXCL,
  NLM_F_REPLACE,
  readNetlinkText,
  u32,
} from './message.ts';

const NETLINK_ROUTE = 0;
export const NETLINK_NETFILTER = 12;
const NOTIFICATIONS_PER_TURN = 256;
const NLM_F_REQUEST = 0x01;
const NLM_F_ACK = 0x04;
/** The messages around a transaction of nftables name its subsystem, 10. */
const [BATCH_BEGIN, BATCH_END] = [16, 17].map((type) =>
  encodeNetlinkMessage({ type, flags: NLM_F_REQUEST, body: Buffer.of(0, 0, 0, 10) }),
) as [Buffer, Buffer];
const NLMSG_ERROR = 2;
const NLMSG_DONE = 3;
const NLMSGERR_BYTES = 20;
const NLMSGERR_ATTR_MSG = 1;
/** Their replies must fit the socket's receive buffer. */
const BATCH_REQUESTS_MAX = 16;

/** The kernel sends at most 32 KiB at a time. */
const received = Buffer.alloc(32 * 1024);

export interface NetlinkRequest {
  /** Error messages use this, such as `delete link eth0`. */
  readonly what: string;
  readonly type: number;
  readonly flags?: number;
  readonly parts: readonly Buffer[];
}

interface Queued {
  readonly request: NetlinkRequest;
  resolve(bodies: Buffer[]): void;
  reject(error: unknown): void;
}

/** A netlink socket in one network namespace. */
export class Netlink implements Disposable {
  readonly #fd: number;
  readonly #queue: Queued[] = [];
  #sending: Promise<void> | undefined;
  #isClosed = false;
  #poll: Poll | undefined;

  /**
   * @param netns Namespace file; `undefined`: the caller's own namespace.
   * @throws SysError NETNS_NOT_FOUND, NETNS_INVALID, SYS_CALL_FAILED.
   */
  constructor(netns?: string, protocol = NETLINK_ROUTE) {
    this.#fd = inNetnsOrHere(netns, () => openSocket(AF.NETLINK, SOCK.RAW, protocol));
    // Errors do not repeat the request, and carry the kernel's explanation.
    trySocketOption(this.#fd, 'NETLINK_CAP_ACK');
    trySocketOption(this.#fd, 'NETLINK_EXT_ACK');
  }

  /**
   * The kernel executes a request inside send(2), where it may wait for the RTNL lock or an RCU grace
   * period. So the call runs on a thread of the pool. Requests made without an `await` between them share
   * one call: they are executed in order, also after one has failed.
   *
   * @returns The bodies of the replies.
   * @throws SysError SYS_CALL_FAILED.
   */
  request(request: NetlinkRequest): Promise<Buffer[]> {
    return new Promise((resolve, reject) => {
      assert(!this.#isClosed, 'the netlink socket is open');
      this.#queue.push({ request, resolve, reject });
      this.#sending ??= Promise.resolve().then(() => this.#sendQueued());
    });
  }

  /** Changes or deletes an object. The parameters are the fields of `NetlinkRequest`. */
  async change(what: string, type: number, parts: readonly Buffer[], flags = 0): Promise<void> {
    await this.request({ what, type, flags, parts });
  }

  /** @throws SysError `EEXIST` */
  create(what: string, type: number, parts: readonly Buffer[]): Promise<void> {
    return this.change(what, type, parts, NLM_F_CREATE | NLM_F_EXCL);
  }

  /** Creates an object, or replaces it. */
  upsert(what: string, type: number, parts: readonly Buffer[]): Promise<void> {
    return this.change(what, type, parts, NLM_F_CREATE | NLM_F_REPLACE);
  }

  dump(what: string, type: number, parts: readonly Buffer[]): Promise<Buffer[]> {
    return this.request({ what, type, flags: NLM_F_DUMP, parts });
  }

  /**
   * Takes no lock. Not for testing whether a link exists: for an unknown name the kernel runs modprobe.
   *
   * @throws SysError `ENODEV`
   */
  indexOf(name: string): number {
    return findLinkIndex(this.#fd, name);
  }

  /** Makes a request on this thread, which suits look-ups. */
  query(request: NetlinkRequest): Buffer[] {
    const bytes = encodeRequest(request);
    check(calls().send(this.#fd, bytes, bytes.length, 0), request.what);
    return this.#replies(request.what);
  }

  /** Makes one transaction of nftables, and closes the socket. @returns False if the kernel has refused it. */
  async commit(requests: readonly NetlinkRequest[]): Promise<boolean> {
    await this.#send(encodeTransaction(requests));
    const replies = attempt(() => this.#replies('commit'));
    this.closeInBackground();
    return replies !== undefined;
  }

  /** Makes one transaction of nftables on this thread, and keeps the socket open. @throws SysError SYS_CALL_FAILED. */
  commitSync(requests: readonly NetlinkRequest[]): void {
    const [bytes, what] = [encodeTransaction(requests), requests[0]?.what ?? 'commit'];
    check(calls().send(this.#fd, bytes, bytes.length, 0), what);
    try {
      this.#replies(what);
    } finally {
      // Discards the errors after the first, which the next transaction would take for its own.
      while (calls().recv(this.#fd, received, received.length, 0) > 0);
    }
  }

  /** For a socket of nftables, whose close(2) may wait for an RCU grace period. */
  closeInBackground(): void {
    this.#isClosed = true;
    close(this.#fd);
  }

  /** Makes the kernel apply the filters in requests for dumps. */
  filterDumps(): void {
    trySocketOption(this.#fd, 'NETLINK_GET_STRICT_CHK');
  }

  /** Makes room for a burst of notifications. Without CAP_NET_ADMIN the default stays. */
  setReceiveBuffer(bytes: number): void {
    trySocketOption(this.#fd, 'SO_RCVBUFFORCE', bytes);
  }

  /** Makes the kernel drop the notifications of other types. */
  acceptOnly(types: readonly number[], defaultRouteType = 0): void {
    attachFilter(this.#fd, [
      // The fifth byte of a message is the low one of its type.
      [BPF.LOAD_BYTE, 0, 0, 4],
      ...types.map((type, i) => [BPF.JUMP_IF_EQUAL, types.length - i + 4, 0, type] as const),
      // This type passes only with a prefix length of 0 or 1, which is the second byte of `struct rtmsg`.
      [BPF.JUMP_IF_EQUAL, 0, 3, defaultRouteType],
      [BPF.LOAD_BYTE, 0, 0, 17],
      [BPF.JUMP_IF_EQUAL, 2, 0, 0],
      [BPF.JUMP_IF_EQUAL, 1, 0, 1],
      DROP,
      ACCEPT,
    ]);
  }

  /**
   * Reports the messages of multicast groups; the socket then takes no requests.
   *
   * @param onLoss Called after a full queue has lost messages.
   */
  subscribe(
    groups: readonly number[],
    onMessage: (message: NetlinkMessage) => void,
    onLoss?: () => void,
  ): void {
    const c = calls();
    // The error would end the polling.
    trySocketOption(this.#fd, 'NETLINK_NO_ENOBUFS');
    const mask = groups.reduce((bits, group) => bits | (1 << (group - 1)), 0);
    const address = u32(AF.NETLINK, 0, mask);
    check(c.bind(this.#fd, address, address.length), 'netlink bind');
    let drops = 0;
    this.#poll = pollReadable(this.#fd, () => {
      for (let i = 0; i < NOTIFICATIONS_PER_TURN; i++) {
        const length = c.recv(this.#fd, received, received.length, 0);
        if (length <= 0) break;
        decodeNetlinkMessages(Buffer.from(received.subarray(0, length))).forEach(onMessage);
      }
      if (onLoss === undefined) return;
      const before = drops;
      drops = socketDrops(this.#fd);
      if (drops !== before) onLoss();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#poll?.close();
    if (this.#sending === undefined) closeSync(this.#fd);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #send(bytes: Buffer): Promise<unknown> {
    return new Promise((resolve) =>
      calls().send.async(this.#fd, bytes, bytes.length, 0, resolve),
    ).catch((error) => error);
  }

  async #sendQueued(): Promise<void> {
    while (this.#queue.length > 0) {
      // A dump ends a batch: its replies would mix with those of later requests.
      const count = this.#queue.findIndex(({ request }) => request.flags === NLM_F_DUMP) + 1;
      const batch = this.#queue.splice(0, Math.min(count || Infinity, BATCH_REQUESTS_MAX));
      const bytes = Buffer.concat(batch.map(({ request }) => encodeRequest(request)));
      const failure = await this.#send(bytes);
      for (const { request, resolve, reject } of batch) {
        try {
          if (failure) reject(failure);
          else resolve(this.#replies(request.what));
        } catch (error) {
          reject(error);
        }
      }
    }
    this.#sending = undefined;
    if (this.#isClosed) closeSync(this.#fd);
  }

  /** Never waits: replies are queued before send(2) returns, and a dump continues inside recv(2). */
  #replies(what: string): Buffer[] {
    const bodies: Buffer[] = [];
    for (;;) {
      const length = check(calls().recv(this.#fd, received, received.length, 0), what);
      for (const message of decodeNetlinkMessages(Buffer.from(received.subarray(0, length)))) {
        if (isLast(message, what)) return bodies;
        bodies.push(message.body);
      }
    }
  }
}

function encodeRequest({ type, flags = 0, parts }: NetlinkRequest, ack = NLM_F_ACK): Buffer {
  return encodeNetlinkMessage({
    type,
    flags: flags | NLM_F_REQUEST | ack,
    body: Buffer.concat(parts),
  });
}

/** Errors come in order, so the first reply is either one of them or the last request's success. */
function encodeTransaction(requests: readonly NetlinkRequest[]): Buffer {
  const encoded = requests.map((one) =>
    encodeRequest(one, one === requests.at(-1) ? NLM_F_ACK : 0),
  );
  return Buffer.concat([BATCH_BEGIN, ...encoded, BATCH_END]);
}

function isLast({ type, body }: NetlinkMessage, what: string): boolean {
  if (type !== NLMSG_ERROR && type !== NLMSG_DONE) return false;
  const errno = -body.readInt32LE(0);
  if (errno <= 0) return true;
  const explanation = decodeAttributes(body, NLMSGERR_BYTES).get(NLMSGERR_ATTR_MSG);
  throw errnoError(errno, what, readNetlinkText(explanation));
}

/** Runs `work` with a socket of its own. */
export async function withNetlink<Result>(
  netns: string | undefined,
  work: (netlink: Netlink) => Promise<Result>,
  protocol?: number,
): Promise<Result> {
  using netlink = new Netlink(netns, protocol);
  return await work(netlink);
}

/** Returns a handler for `catch` that turns the named errors into an empty list of replies. */
export function ignoring(...errnos: readonly string[]): (error: unknown) => Buffer[] {
  return (error) => {
    if (isErrno(error, ...errnos)) return [];
    throw error;
  };
}
