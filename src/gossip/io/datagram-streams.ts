import { type Duplex, PassThrough } from 'node:stream';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { encodeFrame, FrameDecoder } from '../../base/frames.ts';
import type { Connections } from './connections.ts';
import { type TunnelKind, Tunnels } from './tunnel.ts';

/** Each frame has a length byte and the id of the member to forward it to, if any, then the datagram. */
const DATAGRAMS: TunnelKind = { protocol: '/shoal/swim/1', perMemberMax: 4 };
const FRAME_BYTES_MAX = 2_048;
/** Datagrams beyond this backlog are dropped: they would arrive too late. */
const BACKLOG_BYTES_MAX = 32_768;

/** Carries SWIM's encrypted datagrams over existing connections, through at most one relay. Like UDP, it may lose them. */
export class DatagramStreams {
  readonly tunnels: Tunnels;
  readonly #connections: Connections;
  readonly #closing: AbortSignal;
  readonly #receive: (datagram: Uint8Array) => void;
  readonly #queues = new Map<string, PassThrough>();

  constructor(
    connections: Connections,
    closing: AbortSignal,
    receive: (datagram: Uint8Array) => void,
  ) {
    this.#connections = connections;
    this.#closing = closing;
    this.#receive = receive;
    this.tunnels = new Tunnels(DATAGRAMS, { connect: (member) => connections.direct(member) });
    this.tunnels.onTunnel((tunnel) => this.#read(tunnel));
  }

  send(member: string, datagram: Uint8Array): void {
    if (this.#connections.isDirect(member)) {
      this.#write(member, '', datagram);
      return;
    }
    for (const relay of this.#connections.relays()) {
      this.#write(relay, member, datagram);
      // A hub is connected to all members.
      if (this.#connections.isHub(relay)) return;
    }
  }

  #read(tunnel: Duplex): void {
    const decoder = new FrameDecoder(FRAME_BYTES_MAX);
    tunnel.once('end', () => tunnel.destroy());
    tunnel.on('data', (chunk: Buffer) => {
      for (const frame of decoder.push(chunk)) this.#onFrame(new ByteReader(Buffer.from(frame)));
      if (decoder.broken) tunnel.destroy();
    });
  }

  #onFrame(frame: ByteReader): void {
    const target = frame.text8();
    if (frame.failed) return;
    const datagram = frame.bytes(frame.remaining);
    if (target === '') this.#receive(datagram);
    else if (this.#connections.isDirect(target)) this.#write(target, '', datagram);
  }

  #write(member: string, target: string, datagram: Uint8Array): void {
    const queue = this.#queues.get(member) ?? this.#open(member);
    if (queue.writableLength > BACKLOG_BYTES_MAX) return;
    const body = new ByteWriter(1 + target.length + datagram.length);
    body.text8(target);
    body.bytes(datagram);
    queue.write(encodeFrame(body.finish()));
  }

  #open(member: string): PassThrough {
    const queue = new PassThrough();
    const forget = () => this.#queues.get(member) === queue && this.#queues.delete(member);
    this.#queues.set(member, queue);
    this.tunnels.open(member, this.#closing).then((tunnel) => {
      if (tunnel.destroyed) forget();
      else queue.pipe(tunnel.once('close', forget));
    }, forget);
    return queue;
  }
}
