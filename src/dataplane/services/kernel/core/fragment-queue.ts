import { CONSTANTS, encode } from '../../../kernel/wire/layout.ts';
import { VIP_MAC } from '../../../overlay/index.ts';
import { EarlyFragments } from '../../early-fragments.ts';
import { type FlowKey, FlowPacket } from '../wire/flow-packet.ts';
import type { FlowSender } from './flow-sender.ts';
import type { FlowStore } from './flow-store.ts';

interface Fragmented {
  /** The packet's key in the map `fragmented`. */
  readonly key: FlowKey;
  readonly isUp: boolean;
}

/**
 * Holds the fragments that the programs could not place (`ASK_EARLY_…`), until the map `fragmented` shows that the
 * first fragment has passed. That fragment causes no upcall, so the map is polled.
 */
export class FragmentQueue {
  readonly #store: FlowStore;
  readonly #sender: FlowSender;
  /** A fragment to an attachment may belong to no flow, so it is never dropped. */
  readonly #early = new EarlyFragments<Fragmented>((frame, { key, isUp }) => {
    if (!isUp) this.#sender.send(frame, key.veth, CONSTANTS.DO_ANSWER);
  });

  constructor(store: FlowStore, sender: FlowSender) {
    this.#store = store;
    this.#sender = sender;
  }

  /** While the queue is not empty, `poll` must be called every few milliseconds. */
  get isEmpty(): boolean {
    return this.#early.isEmpty;
  }

  add(frame: Buffer, veth: number, isUp: boolean, nowMs: number): void {
    const key = FlowPacket.readLaterFragment(frame)?.fragmentKey(veth, isUp);
    if (key === undefined) return;
    const name = encode('flow_key', key).toString('latin1');
    this.#early.hold(name, { key, isUp }, frame, nowMs);
    this.#release(name, { key, isUp });
  }

  poll(nowMs: number): void {
    for (const [name, packet] of this.#early.waiting()) this.#release(name, packet);
    this.#early.expire(nowMs);
  }

  #release(name: string, { key, isUp }: Fragmented): void {
    const ports = this.#store.findFragmentPorts(key);
    if (ports === undefined) return;
    const frames = this.#early.take(name);
    if (isUp) {
      for (const frame of frames) this.#sender.send(frame, key.veth, CONSTANTS.DO_SEND, VIP_MAC);
      return;
    }
    const [server_port, client_port] = ports;
    const found = this.#store.findByReply({ ...key, server_port, client_port });
    const flow =
      found !== undefined && found.flow.state >= CONSTANTS.FLOW_OPENING ? found : undefined;
    for (const frame of frames) {
      if (flow !== undefined)
        FlowPacket.readLaterFragment(frame)?.setServer(flow.key.server, false);
      this.#sender.send(frame, key.veth, CONSTANTS.DO_ANSWER, flow?.flow.ingress_ifindex);
    }
  }
}
