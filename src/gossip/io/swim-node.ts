import { createSocket, type RemoteInfo, type Socket } from 'node:dgram';
import { lookup as resolveName } from 'node:dns';
import { isIP } from 'node:net';
import { bindUdp } from '../../base/io/bind-udp.ts';
import { CoreDriver, nowMs } from '../../base/io/driver.ts';
import { newPrng } from '../../base/io/ids.ts';
import { canonicalAddress } from '../../base/ip-address.ts';
import { PROFILES, type SwimProfile } from '../core/config.ts';
import { FloodGuard } from '../core/flood-guard.ts';
import type { Roster } from '../core/hearsay.ts';
import {
  type MembershipChange,
  type SwimInput,
  SwimMembership,
  type SwimReady,
} from '../core/membership.ts';
import type { Connect, Send } from '../core/outbox.ts';
import type { RoundTrip } from '../core/probe.ts';
import { streamRoute } from '../core/reachability.ts';
import type { MemberEndpoint } from '../wire/endpoint.ts';
import type { PacketDrop } from '../wire/packet.ts';
import type { MemberId } from '../wire/update.ts';
import {
  type DecryptDrop,
  MemberCipher,
  OVERHEAD_BYTES,
  type SenderDrop,
} from './member-cipher.ts';
import { probeTcp } from './tcp-probe.ts';

/** This must be plain data, because it is passed to a worker thread. */
export interface SwimNodeConfig {
  readonly self: MemberId;
  readonly bindAddress: string;
  readonly port: number;
  /** Address in the form of `canonicalAddress`. */
  readonly advertise: MemberEndpoint;
  readonly profile: SwimProfile;
  /** This member's private key. */
  readonly seed: Uint8Array;
  readonly roster: Roster;
}

export type SwimEvent =
  | { readonly kind: 'changes'; readonly changes: readonly MembershipChange[] }
  | { readonly kind: 'roundTrips'; readonly roundTrips: readonly RoundTrip[] }
  | { readonly kind: 'indirect'; readonly members: ReadonlySet<string> }
  /** A datagram that the main thread sends through the active uplink. */
  | { readonly kind: 'steered'; readonly to: MemberEndpoint; readonly datagram: Uint8Array }
  | { readonly kind: 'liar'; readonly member: string }
  /** A datagram that must travel by a stream instead of UDP. */
  | { readonly kind: 'datagram'; readonly member: MemberId; readonly datagram: Uint8Array };

/** Gets the events of each input and timeout, and then `step`. */
type Emit = (event: SwimEvent | { readonly kind: 'step' }) => void;

/** The inputs that do not come from the socket or a timer. */
export type SwimCommand = Exclude<SwimInput, { kind: 'timeout' | 'packet' | 'connect' | 'leave' }>;

export type DropReason =
  | PacketDrop
  | DecryptDrop
  /** The packet is larger than any member sends. */
  | 'packet_oversized'
  | SenderDrop
  /** The source sent many invalid packets during a flood, see `FloodGuard`. */
  | 'source_throttled';

/** Cumulative counters, except for the gauges `awareness` and `broadcastsQueued`. */
export type SwimNodeStats = ReturnType<SwimNode['stats']>;

const DATAGRAM_BYTES_MAX = 1_500;
/** Room for the packets that arrive between two reads of the socket. */
const RECEIVE_BUFFER_BYTES = 1 << 20;
const TCP_PROBES_MAX = 128;

/**
 * Runs the membership core on a UDP socket. libuv reads at most 32 datagrams per loop iteration, so
 * a flood cannot block timers and replies. Datagrams dropped before decryption cost little more
 * than the read.
 */
export class SwimNode {
  /** If set, datagrams to all other addresses are emitted as `steered`. */
  steersExcept: ReadonlySet<string> | undefined;
  readonly #config: SwimNodeConfig;
  readonly #emit: Emit;
  readonly #socket: Socket;
  readonly #cipher: MemberCipher;
  readonly #guard = new FloodGuard();
  readonly #core: SwimMembership;
  readonly #driver: CoreDriver<SwimInput, SwimReady>;
  #indirect: ReadonlySet<string>;
  #tcpProbes = 0;
  #hasLeft: (() => void) | undefined;
  readonly #drops: Record<DropReason, number> = {
    packet_truncated: 0,
    packet_version: 0,
    packet_malformed: 0,
    packet_oversized: 0,
    seal_truncated: 0,
    seal_version: 0,
    seal_key_unknown: 0,
    seal_broken: 0,
    sender_unproven: 0,
    source_throttled: 0,
  };
  readonly #counts = {
    packetsReceived: 0,
    bytesReceived: 0,
    packetsSent: 0,
    bytesSent: 0,
    sendErrors: 0,
    /** Skipped messages of unknown types, sent by a newer version. */
    messagesUnknown: 0,
  };

  /** @throws Socket errors: EADDRINUSE, EADDRNOTAVAIL, EACCES. */
  static async open(config: SwimNodeConfig, emit: Emit): Promise<SwimNode> {
    const socket = createSocket({
      type: isIP(config.bindAddress) === 6 ? 'udp6' : 'udp4',
      lookup: lookupLiteral,
    });
    await bindUdp(socket, { address: config.bindAddress, port: config.port });
    // For `NeighbourSearch`.
    socket.setBroadcast(true);
    try {
      socket.setRecvBufferSize(RECEIVE_BUFFER_BYTES);
    } catch {
      // Continue with the system's default.
    }
    return new SwimNode(config, emit, socket);
  }

  private constructor(config: SwimNodeConfig, emit: Emit, socket: Socket) {
    this.#config = config;
    this.#emit = emit;
    this.#socket = socket;
    this.#cipher = new MemberCipher(config.self, config.seed);
    const swim = PROFILES[config.profile];
    const identity = { id: config.self, endpoint: config.advertise };
    const prng = newPrng();
    const payloadBytesMax = swim.packetBytesMax - OVERHEAD_BYTES;
    this.#core = new SwimMembership(swim, identity, payloadBytesMax, prng);
    this.#indirect = this.#core.takeReady().indirect;
    this.#driver = new CoreDriver(this.#core, (ready) => this.#perform(ready));
    socket.on('message', (datagram, remote) => this.receive(datagram, remote));
    // Errors of `send` go to its callback; other socket errors need no action.
    socket.on('error', () => {
      this.#counts.sendErrors += 1;
    });
    this.#driver.start();
    this.input({ kind: 'roster', roster: config.roster });
  }

  input(command: SwimCommand): void {
    if (command.kind === 'roster') this.#cipher.setRoster(command.roster);
    this.#driver.input(command);
  }

  /** Returns counts since the start, except `awareness` and `broadcastsQueued`. */
  stats() {
    return {
      ...this.#counts,
      drops: { ...this.#drops },
      /** Local health score; 0 is healthy. */
      awareness: this.#core.awarenessScore,
      broadcastsQueued: this.#core.broadcastsQueued,
      swim: this.#core.stats(),
    };
  }

  /** Resolves after the leave messages are sent, which takes 100 ms. */
  leave(isRestart: boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#hasLeft = resolve;
      this.#driver.input({ kind: 'leave', isRestart });
    });
  }

  /** @param remote Absent for a datagram from a stream. */
  receive(datagram: Buffer, remote?: RemoteInfo): void {
    this.#counts.packetsReceived += 1;
    this.#counts.bytesReceived += datagram.length;
    const drop = this.#read(datagram, remote);
    if (drop !== undefined) this.#drops[drop] += 1;
  }

  #read(datagram: Buffer, remote?: RemoteInfo): DropReason | undefined {
    if (datagram.length > DATAGRAM_BYTES_MAX) return 'packet_oversized';
    const malformed = this.#cipher.precheck(datagram);
    if (malformed !== undefined) return malformed;
    const arrivedMs = nowMs();
    const sender = remote === undefined ? 'stream' : `${remote.address} ${remote.port}`;
    if (!this.#guard.allows(sender, arrivedMs)) return 'source_throttled';

    const plain = this.#cipher.decrypt(datagram);
    if (typeof plain === 'string') {
      this.#guard.failed(sender, arrivedMs);
      return plain;
    }
    this.#guard.succeeded(sender);
    const decoded = this.#cipher.read(datagram, plain);
    if (typeof decoded === 'string') return decoded;
    const { from: member } = decoded.packet;
    this.#counts.messagesUnknown += decoded.messagesUnknown;
    const source =
      remote === undefined
        ? streamRoute(member)
        : {
            address: canonicalAddress(remote.address) ?? remote.address,
            port: remote.port,
            member,
          };
    this.#driver.input({ kind: 'packet', source, packet: decoded.packet });
    return undefined;
  }

  #perform(ready: SwimReady): void {
    const { changes, indirect, roundTrips } = ready;
    if (changes.length > 0) this.#emit({ kind: 'changes', changes });
    if (indirect !== this.#indirect) this.#emit({ kind: 'indirect', members: indirect });
    this.#indirect = indirect;
    for (const { to, packet } of ready.sends) {
      const datagram = this.#cipher.encrypt(packet, to.stream ?? to.member);
      if (datagram !== undefined) this.#send(datagram, to);
    }
    for (const connect of ready.connects) this.#connect(connect);
    if (roundTrips.length > 0) this.#emit({ kind: 'roundTrips', roundTrips });
    for (const member of ready.liars) this.#emit({ kind: 'liar', member });
    this.#emit({ kind: 'step' });
    if (!ready.hasLeft) return;
    this.#hasLeft?.();
    this.#hasLeft = undefined;
  }

  #send(datagram: Buffer, to: Send['to']): void {
    this.#counts.packetsSent += 1;
    this.#counts.bytesSent += datagram.length;
    if (to.stream !== undefined) {
      // A copy, or the whole buffer pool would be cloned for the other thread.
      this.#emit({ kind: 'datagram', member: to.stream, datagram: new Uint8Array(datagram) });
      return;
    }
    if (this.steersExcept?.has(to.address) === false && isIP(to.address) !== 0) {
      this.#emit({ kind: 'steered', to, datagram: new Uint8Array(datagram) });
      return;
    }
    const isMapped = this.#config.bindAddress.includes(':') && isIP(to.address) === 4;
    const address = isMapped ? `::ffff:${to.address}` : to.address;
    this.#socket.send(datagram, to.port, address, (error) => {
      if (error !== null) this.#counts.sendErrors += 1;
    });
  }

  #connect({ id, endpoint, timeoutMs }: Connect): void {
    if (this.#tcpProbes >= TCP_PROBES_MAX) {
      this.#driver.input({ kind: 'connect', id, result: 'timeout' });
      return;
    }
    this.#tcpProbes += 1;
    probeTcp(endpoint, timeoutMs, this.#config.bindAddress, (result) => {
      this.#tcpProbes -= 1;
      this.#driver.input({ kind: 'connect', id, result });
    });
  }
}

/** Resolves names, which only seeds may have, and passes address literals through. */
const lookupLiteral = ((
  host: string,
  // dgram passes the family where `dns.lookup` expects options; it accepts both.
  family: 4 | 6,
  callback: (error: NodeJS.ErrnoException | null, address: string, family: number) => void,
): void => {
  if (isIP(host) === 0) resolveName(host, family, callback);
  else process.nextTick(callback, null, host, family);
}) as unknown as typeof resolveName;
