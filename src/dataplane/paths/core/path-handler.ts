import {
  GSO_NONE,
  NOT_ENCRYPTED,
  type PacketBatch,
  ROW_CONSUMED,
  ROW_FROM_ENVELOPE,
  ROW_NEEDS_CHECKSUM,
  TO_PORT,
  TO_VTEP_ENCRYPTED,
} from '../../core/batch.js';
import type { PacketHandler, PacketIo } from '../../core/packet-io.js';
import { TokenBucket } from '../../core/token-bucket.js';
import { emitTooBig, maySendTooBig, packetBytes, type TablesUpdate } from '../../overlay/index.js';
import { ADDRESS_BYTES, formatAddress } from '../../wire/address.js';
import { ENCRYPTION_OVERHEAD_BYTES } from '../../wire/encrypted.js';
import { ETHERNET_TYPE_OFFSET, ETHERTYPE_IPV6 } from '../../wire/ethernet.js';
import { IPV6_MTU_MIN_BYTES } from '../../wire/ipv6.js';
import { encodeVxlanHeader, VXLAN_HEADER_BYTES } from '../../wire/vxlan.js';
import { ENVELOPE_MARKER, PORT_BIT_OFFSET } from '../wire/envelope.js';
import type { Carrier, ReceivedFrame } from './carrier.js';
import type { PathCounters } from './counters.js';
import { clampMss, findTcp } from './tcp-mss.js';

const ICMP_PER_SECOND = 100;
/** So many jumbo frames fit the scratch area of a batch. */
const INJECTED_ROWS_MAX = 24;

/** A peer to which not every frame can be sent as VXLAN. */
export interface Detour {
  readonly peer: string;
  /** Of its VTEP in the tables. */
  readonly address: string;
  /** Packets that fit are sent as VXLAN; otherwise all go in envelopes. */
  readonly isVxlan: boolean;
  readonly innerMtuBytes: number;
}

export interface PathHandlerOptions {
  readonly overlay: PacketHandler;
  readonly carrier: Pick<Carrier, 'sendFrame' | 'receive' | 'addressOf'>;
  readonly io: Pick<PacketIo, 'finishOutput' | 'inject'>;
  readonly counters: PathCounters;
  readonly dataPort: number;
  now(): number;
}

/**
 * Stands between the driver and the overlay's packet core: turns envelopes into rows, and outputs for detours into
 * envelopes. Other packets cost one comparison and no allocation.
 */
export class PathHandler implements PacketHandler {
  readonly #options: PathHandlerOptions;
  readonly #vtepsByAddress = new Map<string, number>();
  readonly #ingressVnis = new Set<number>();
  readonly #detoursByVtep = new Map<number, Detour>();
  readonly #icmp = new TokenBucket(ICMP_PER_SECOND, ICMP_PER_SECOND, 0);
  #detoursByPeer: ReadonlyMap<string, Detour> = new Map();

  constructor(options: PathHandlerOptions) {
    this.#options = options;
  }

  apply({ vtepsRemoved, vtepsSet, segmentsSet }: TablesUpdate): void {
    for (const { vni, isIngress } of segmentsSet)
      this.#ingressVnis[isIngress ? 'add' : 'delete'](vni);
    if (vtepsRemoved.length + vtepsSet.length === 0) return;
    const removed = new Set(vtepsRemoved);
    for (const [address, index] of this.#vtepsByAddress)
      if (removed.has(index)) this.#vtepsByAddress.delete(address);
    for (const { address, udpPort, index } of vtepsSet)
      if (udpPort === this.#options.dataPort) this.#vtepsByAddress.set(address, index);
    this.setDetours([...this.#detoursByPeer.values()]);
  }

  setDetours(detours: readonly Detour[]): void {
    this.#detoursByPeer = new Map(detours.map((detour) => [detour.peer, detour]));
    this.#detoursByVtep.clear();
    for (const detour of detours) {
      const vtep = this.#vtepsByAddress.get(detour.address);
      if (vtep !== undefined) this.#detoursByVtep.set(vtep, detour);
    }
  }

  egress(batch: PacketBatch): void {
    this.#options.overlay.egress(batch);
    this.#divert(batch);
  }

  ingress(batch: PacketBatch): void {
    const { arena, rowOffset, rowLength, rowVtep } = batch;
    for (let row = 0; row < batch.rowCount; row++)
      if (
        arena[rowOffset[row] as number] === ENVELOPE_MARKER &&
        rowLength[row] !== 0 &&
        rowVtep[row] === NOT_ENCRYPTED
      )
        this.#openRow(batch, row);
    this.#options.overlay.ingress(batch);
    this.#divert(batch);
  }

  /** Handles envelopes that came over TCP; called between two batches. */
  receiveTcp(envelopes: readonly Buffer[]): void {
    const { carrier, now } = this.#options;
    const frames = envelopes.flatMap(
      (envelope) => carrier.receive(envelope, undefined, now()) ?? [],
    );
    while (frames.length > 0) this.#inject(frames.splice(0, INJECTED_ROWS_MAX));
  }

  #inject(frames: readonly ReceivedFrame[]): void {
    const { io, overlay } = this.#options;
    io.inject((batch) => {
      batch.rowCount = frames.length;
      batch.rowLength.fill(0, 0, frames.length);
      for (const [row, frame] of frames.entries()) this.#setRow(batch, row, frame);
      overlay.ingress(batch);
      batch.outRow.fill(-1, 0, batch.outCount);
      this.#divert(batch);
    });
  }

  #openRow(batch: PacketBatch, row: number): void {
    const { carrier, now } = this.#options;
    const { arena, view } = batch;
    const offset = batch.rowOffset[row] as number;
    const sender = batch.rowSender[row] as number;
    const source = () => ({
      address: formatAddress(arena, sender),
      port: view.getUint16(sender + ADDRESS_BYTES) | view.getUint16(offset + PORT_BIT_OFFSET),
    });
    const envelope = arena.subarray(offset, offset + (batch.rowLength[row] as number));
    this.#setRow(batch, row, carrier.receive(envelope, source, now()));
  }

  /** Replaces a row by the frame's VXLAN datagram. */
  #setRow(batch: PacketBatch, row: number, frame: ReceivedFrame | undefined): undefined {
    const { carrier, counters } = this.#options;
    batch.rowFlags[row] = ROW_CONSUMED;
    if (frame === undefined) return;
    const { peer, vni, body } = frame;
    const vtep = this.#vtepsByAddress.get(
      this.#detoursByPeer.get(peer)?.address ?? carrier.addressOf(peer) ?? '',
    );
    if (vtep === undefined) return counters.add('noRouteDrops');
    const length = VXLAN_HEADER_BYTES + body.length;
    // A driver may write a header before the frame, so it goes to the end of the row.
    const spare = (batch.rowLength[row] as number) - length;
    const offset = spare >= 0 ? (batch.rowOffset[row] as number) + spare : batch.reserve(length);
    if (offset === -1) return counters.add('limitDrops');
    encodeVxlanHeader(batch.view, offset, vni);
    batch.arena.set(body, offset + VXLAN_HEADER_BYTES);
    batch.rowOffset[row] = offset;
    batch.rowLength[row] = length;
    batch.rowVtep[row] = vtep + 1;
    batch.rowGsoType[row] = GSO_NONE;
    batch.rowFlags[row] = ROW_FROM_ENVELOPE;
  }

  #divert(batch: PacketBatch): void {
    if (this.#detoursByVtep.size === 0) return;
    let kept = 0;
    for (let out = 0; out < batch.outCount; out++) {
      const detour =
        batch.outKind[out] === TO_PORT
          ? undefined
          : this.#detoursByVtep.get(batch.outTarget[out] as number);
      if (detour === undefined || (this.#fit(batch, out, detour) && detour.isVxlan))
        batch.moveOutput(out, kept++);
      else this.#send(batch, out, detour.peer);
    }
    batch.outCount = kept;
  }

  #send(batch: PacketBatch, out: number, peer: string): void {
    const { carrier, io, now } = this.#options;
    const nowMs = now();
    for (const frame of io.finishOutput(batch, out))
      carrier.sendFrame(peer, batch.outVni[out] as number, frame, nowMs);
  }

  /**
   * Makes TCP follow the path's MTU. A larger packet is delivered all the same, in fragments: ICMP does not reach the
   * clients of VIPs and published ports, and UDP sockets would see it as an error.
   *
   * @returns Whether the output fits.
   */
  #fit(batch: PacketBatch, out: number, { isVxlan, innerMtuBytes }: Detour): boolean {
    const { view } = batch;
    const row = batch.outRow[out] as number;
    const offset = batch.outOffset[out] as number;
    const end = offset + (batch.outLength[out] as number);
    const isEncrypted = isVxlan && batch.outKind[out] === TO_VTEP_ENCRYPTED;
    const mtuBytes = innerMtuBytes - (isEncrypted ? ENCRYPTION_OVERHEAD_BYTES : 0);
    const etherType = view.getUint16(offset + ETHERNET_TYPE_OFFSET);
    if (row === -1) return packetBytes(view, offset, end, etherType, GSO_NONE, 0) <= mtuBytes;
    clampMss(
      view,
      offset,
      end,
      mtuBytes,
      ((batch.rowFlags[row] as number) & ROW_NEEDS_CHECKSUM) === 0,
    );
    const bytes = packetBytes(
      view,
      offset,
      end,
      etherType,
      batch.rowGsoType[row] as number,
      batch.rowGsoSize[row] as number,
    );
    const advisedBytes =
      etherType === ETHERTYPE_IPV6 ? Math.max(mtuBytes, IPV6_MTU_MIN_BYTES) : mtuBytes;
    if (
      bytes > advisedBytes &&
      !this.#ingressVnis.has(batch.outVni[out] as number) &&
      findTcp(view, offset, end) !== -1 &&
      maySendTooBig(view, offset, end) &&
      this.#icmp.take(this.#options.now())
    )
      emitTooBig(batch, batch.rowPort[row] as number, offset, end, advisedBytes);
    return bytes <= mtuBytes;
  }
}
