import type { Stream } from '@libp2p/interface';
import { encodeFrame, FrameDecoder } from '../../base/frames.ts';
import { withTimeLimit } from '../../base/io/abort-with.ts';
import {
  decodeRound,
  encodeRound,
  ROUND_MESSAGE_BYTES_MAX,
  type RoundMessage,
} from '../wire/round.ts';
import type { Connections } from './connections.ts';
import { HANDSHAKE_MS_MAX } from './libp2p-node.ts';

export const ROUND_PROTOCOL = '/shoal/round/1';
/** A link to a member that does not read fails at this backlog. */
const BACKLOG_BYTES_MAX = 2 * ROUND_MESSAGE_BYTES_MAX;

export interface RoundListener {
  onMessage(member: string, message: RoundMessage): void;
  onMalformed(): void;
  /** Messages to or from the member may have been lost. */
  onFailed(member: string): void;
}

interface Link {
  stream: Stream | undefined;
  /** These frames wait for the stream. */
  early: Buffer[];
  earlyBytes: number;
}

/**
 * Carries the messages of rounds, in order. One stream per neighbour serves both directions and lasts as long as its
 * connection, because opening a stream costs several times as much as a message.
 */
export class RoundLinks {
  readonly #connections: Pick<Connections, 'connect'>;
  readonly #closing: AbortSignal;
  readonly #listener: RoundListener;
  readonly #links = new Map<string, Link>();

  constructor(
    connections: Pick<Connections, 'connect'>,
    closing: AbortSignal,
    listener: RoundListener,
  ) {
    this.#connections = connections;
    this.#closing = closing;
    this.#listener = listener;
  }

  send(member: string, message: RoundMessage): void {
    const link = this.#links.get(member) ?? this.#open(member);
    this.#write(member, link, encodeFrame(encodeRound(message)));
  }

  /** If both members open a stream at once, each sends on its own and reads both. */
  accept(stream: Stream, member: string): void {
    const link = this.#links.get(member) ?? { stream, early: [], earlyBytes: 0 };
    this.#links.set(member, link);
    this.#read(member, link, stream);
  }

  #open(member: string): Link {
    const link: Link = { stream: undefined, early: [], earlyBytes: 0 };
    this.#links.set(member, link);
    withTimeLimit(HANDSHAKE_MS_MAX, [this.#closing], async (signal) => {
      const connection = await this.#connections.connect(member, signal);
      return connection.newStream(ROUND_PROTOCOL, { signal });
    })
      .then((stream) => {
        if (this.#links.get(member) !== link) return stream.abort(new Error('link failed'));
        link.stream = stream;
        this.#read(member, link, stream);
        for (const frame of link.early.splice(0)) this.#write(member, link, frame);
      })
      .catch(() => this.#fail(member, link));
    return link;
  }

  #write(member: string, link: Link, frame: Buffer): void {
    const { stream } = link;
    try {
      if (stream !== undefined) stream.send(frame);
      else {
        link.early.push(frame);
        link.earlyBytes += frame.length;
      }
      if ((stream?.writeBufferLength ?? link.earlyBytes) <= BACKLOG_BYTES_MAX) return;
    } catch {
      // The stream has closed in the meantime.
    }
    this.#fail(member, link);
  }

  #read(member: string, link: Link, stream: Stream): void {
    const decoder = new FrameDecoder(ROUND_MESSAGE_BYTES_MAX);
    const end = () => {
      stream.abort(new Error('link failed'));
      this.#fail(member, link);
    };
    stream.addEventListener('message', ({ data }) => {
      const messages = decoder.push(data.subarray()).map(decodeRound);
      for (const message of messages) if (message) this.#listener.onMessage(member, message);
      if (!decoder.broken && !messages.includes(undefined)) return;
      this.#listener.onMalformed();
      end();
    });
    stream.addEventListener('end', end);
    stream.addEventListener('close', end);
  }

  #fail(member: string, link: Link): void {
    if (this.#links.get(member) !== link) return;
    this.#links.delete(member);
    link.stream?.abort(new Error('link failed'));
    this.#listener.onFailed(member);
  }
}
