import { TCP_FLAGS_OFFSET, TCP_RST, TCP_SYN } from '../../../wire/tcp.js';
import { ATTEMPTS_MAX } from '../../policy.js';
import { BACKEND_PORTS, type FlowTable, PORTS, TCP_OPENING } from './flow-table.js';
import type { VipPacket } from './vip-packet.js';

/** Moved ports lie below Linux's ephemeral range, as in kernel/bpf/balance.c. */
const MOVED_MIN = 1024;
const MOVED_MAX = 32_767;

/** Gives a flow another client port towards its backend when its own is in use there. */
export class ClientPorts {
  readonly #packet: VipPacket;
  readonly #flows: FlowTable;
  #last = MOVED_MAX;

  constructor(packet: VipPacket, flows: FlowTable) {
    this.#packet = packet;
    this.#flows = flows;
  }

  /** Changes the port in `BACKEND_PORTS` of the packet's key until no flow has the same replies. */
  findFree(): boolean {
    const { key } = this.#packet;
    for (let attempt = 0; this.#flows.findByBackend(key) !== -1; attempt++) {
      if (attempt === ATTEMPTS_MAX) return false;
      this.#last = this.#last === MOVED_MAX ? MOVED_MIN : this.#last + 1;
      key[BACKEND_PORTS] = (this.#last << 16) | ((key[PORTS] as number) & 0xffff);
    }
    return true;
  }

  move(flow: number): void {
    this.#packet.loadFlow(this.#flows, flow);
    if (this.findFree()) this.#flows.movePorts(flow, this.#packet.key);
  }

  /**
   * Called after the current packet, from a backend, was translated. If it answers a SYN with neither its own nor a
   * reset, the backend has another connection with these ports (RFC 9293 §3.10.7.4), so the flow takes another.
   */
  avoidCollision(view: DataView, flow: number): void {
    if (this.#flows.state[flow] !== TCP_OPENING) return;
    if ((this.#flagsOf(view) & (TCP_SYN | TCP_RST)) === 0) this.move(flow);
  }

  /**
   * Returns whether the current packet is the client's reset after such an answer. The flow waits for the repeated SYN.
   */
  isResetOfCollision(view: DataView, flow: number): boolean {
    const flows = this.#flows;
    return (
      flows.state[flow] === TCP_OPENING &&
      flows.word(flow, PORTS) !== flows.word(flow, BACKEND_PORTS) &&
      (this.#flagsOf(view) & TCP_RST) !== 0
    );
  }

  #flagsOf(view: DataView): number {
    const { transport, end, isFirst } = this.#packet;
    const at = transport + TCP_FLAGS_OFFSET;
    return isFirst && at < end ? view.getUint8(at) : 0;
  }
}
