import { PacketBatch } from '../../../core/batch.ts';
import { CONSTANTS, encode } from '../../../kernel/wire/layout.ts';
import {
  errorFrameBytes,
  resetFrameBytes,
  writeProhibited,
  writeReset,
} from '../../../overlay/index.ts';
import type { FlowKey, FlowPacket } from '../wire/flow-packet.ts';
import type { FoundFlow } from './flow-store.ts';

/** No ICMP error quotes this many bytes. */
const QUOTE_BYTES = 2048;

/**
 * Builds the frames that the data process writes to the balancer's TAP. Their `upcall_header` tells `from_balancer`
 * what to do.
 */
export class FlowSender {
  readonly #write: (frame: Buffer) => void;
  #batch: PacketBatch | undefined;

  constructor(write: (frame: Buffer) => void) {
    this.#write = write;
  }

  /** @param action One of `DO_…`. */
  send(frame: Buffer, veth: number, action: number, argument = 0): void {
    encode('upcall_header', { veth, action, argument }).copy(frame);
    this.#write(frame);
  }

  resetClient({ key, flow }: FoundFlow): void {
    const frame = this.#reset(
      key,
      false,
      flow.next_down + (flow.fin_down & CONSTANTS.END_FIN),
      flow.next_up,
    );
    this.send(frame, key.veth, CONSTANTS.DO_ANSWER, flow.ingress_ifindex);
  }

  resetBackend({ key, flow }: FoundFlow): void {
    const frame = this.#reset(
      { ...key, ...flow },
      true,
      flow.next_up + (flow.fin_up & CONSTANTS.END_FIN),
      flow.next_down,
    );
    this.send(frame, key.veth, CONSTANTS.DO_SEND, flow.mac);
  }

  /** Answers a SYN or a datagram in the name of the task that it was for. */
  reject(packet: FlowPacket, veth: number, sender: number): void {
    const tcp = packet.tcp();
    const frame = tcp
      ? this.#reset(packet.key(veth, true), false, 0, tcp.sequence + 1)
      : this.#prohibit(packet);
    this.send(frame, veth, CONSTANTS.DO_SEND, sender);
  }

  #emptyBatch(): PacketBatch {
    this.#batch ??= new PacketBatch(QUOTE_BYTES);
    this.#batch.clear();
    return this.#batch;
  }

  #reset(key: FlowKey, isUp: boolean, sequence: number, acknowledgment: number): Buffer {
    const batch = this.#emptyBatch();
    const { client, server, client_port, server_port } = key;
    const reset = {
      words: Int32Array.from(isUp ? [...client, ...server] : [...server, ...client]),
      from: 0,
      to: 4,
      ports: isUp ? (client_port << 16) | server_port : (server_port << 16) | client_port,
      sequence,
      acknowledgment,
      isAck: true,
    };
    return batch.arena.subarray(writeReset(batch, 0, 0, reset)).subarray(0, resetFrameBytes(reset));
  }

  #prohibit({ frame }: FlowPacket): Buffer {
    const batch = this.#emptyBatch();
    const end = frame.copy(batch.arena, 0, 0, QUOTE_BYTES);
    const at = writeProhibited(batch, 0, end);
    return batch.arena.subarray(at, at + errorFrameBytes(batch.view, 0, end));
  }
}
