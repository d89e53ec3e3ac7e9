import type { Duplex } from 'node:stream';
import type { Logger } from '../../../../base/logger.ts';
import { discardStream } from '../../../transport/channel.ts';
import type { RaftId, SnapshotMeta, Term } from '../../core/types.ts';
import type { SnapshotWriter } from '../storage/storage.ts';
import { encodeSnapshotFrame, SNAPSHOT_BYTES_MAX, type SnapshotFrame } from './frames.ts';
import { SnapshotStream, SnapshotStreamEnd } from './snapshot-stream.ts';
import { CHUNK_MS_MAX, FIRST_MS_MAX } from './snapshot-timers.ts';

/** Connections, including those being replaced. */
const STREAMS_MAX = 8;

export interface SnapshotReceiverConfig {
  readonly self: RaftId;
  readonly log: Logger;
  /** `have`: the local log already covers the snapshot. `stale`: the sender's term is outdated. */
  readonly check: (term: Term, meta: SnapshotMeta) => 'wanted' | 'have' | 'stale';
  readonly open: (
    meta: SnapshotMeta,
    sizeBytes: number,
    digest: Uint8Array,
  ) => Promise<SnapshotWriter>;
  /** Called when the snapshot is durable, or was not needed. Resolves when the next one may be received. */
  readonly onReceived: (from: RaftId, term: Term, meta: SnapshotMeta) => Promise<void>;
}

type Offer = Extract<SnapshotFrame, { readonly kind: 'offer' }>;

/** Receives snapshots from leaders, one at a time. A newer sender replaces an older one. */
export class SnapshotReceiver {
  readonly #config: SnapshotReceiverConfig;
  readonly #streams = new Set<SnapshotStream>();
  #current:
    | { readonly stream: SnapshotStream; readonly term: Term; readonly done: Promise<void> }
    | undefined;
  #stopped = false;
  /** `resumedBytes` were kept from interrupted attempts. */
  readonly #counts = { received: 0, failed: 0, receivedBytes: 0, resumedBytes: 0 };

  constructor(config: SnapshotReceiverConfig) {
    this.#config = config;
  }

  stats() {
    return { ...this.#counts };
  }

  /** @param from Id in the peer's certificate. */
  accept(duplex: Duplex, from?: RaftId): void {
    if (this.#stopped || this.#streams.size >= STREAMS_MAX) {
      this.#counts.failed++;
      discardStream(duplex);
      return;
    }
    const stream = new SnapshotStream(duplex);
    this.#streams.add(stream);
    this.#serve(stream, from)
      .catch((error: unknown) => {
        this.#counts.failed++;
        this.#config.log.warn({ from, err: error }, 'snapshot not received');
        stream.end();
      })
      .finally(() => this.#streams.delete(stream));
  }

  tick(): void {
    for (const stream of this.#streams) stream.tick();
  }

  /** Resolves when no write is in progress. */
  async stop(): Promise<void> {
    this.#stopped = true;
    for (const stream of this.#streams) stream.end();
    await this.#current?.done;
  }

  async #serve(stream: SnapshotStream, expected?: RaftId): Promise<void> {
    const { from, to } = await stream.receiveHello(FIRST_MS_MAX);
    if (to !== this.#config.self || from === to || from !== (expected ?? from))
      throw new SnapshotStreamEnd('wrong_hello');
    const offer = await stream.receive(FIRST_MS_MAX);
    if (offer.kind !== 'offer') throw new SnapshotStreamEnd('malformed_frame');
    const result = this.#check(offer);
    if (result === 'wanted') await this.#receiveNext(stream, from, offer);
    else if (result === 'have') await this.#confirm(stream, from, offer);
    else {
      await stream.write(encodeSnapshotFrame({ kind: 'reject', reason: result }));
      stream.finish();
      throw new SnapshotStreamEnd(result);
    }
  }

  async #confirm(stream: SnapshotStream, from: RaftId, { term, meta }: Offer): Promise<void> {
    await stream.write(encodeSnapshotFrame({ kind: 'done' }));
    stream.finish();
    if (!this.#stopped) await this.#config.onReceived(from, term, meta);
  }

  #check({ term, meta, sizeBytes }: Offer): 'wanted' | 'have' | 'stale' | 'busy' | 'too_large' {
    if (sizeBytes > SNAPSHOT_BYTES_MAX) return 'too_large';
    const result = this.#config.check(term, meta);
    if (result !== 'wanted') return result;
    return this.#current !== undefined && this.#current.term > term ? 'busy' : 'wanted';
  }

  /** Replaces the current stream, and waits for it to end. */
  async #receiveNext(stream: SnapshotStream, from: RaftId, offer: Offer): Promise<void> {
    const previous = this.#current;
    previous?.stream.end();
    const { promise: done, resolve: finished } = Promise.withResolvers<void>();
    const current = { stream, term: offer.term, done };
    this.#current = current;
    try {
      await previous?.done;
      if (this.#stopped || stream.ended) throw new SnapshotStreamEnd('replaced');
      await this.#receive(stream, offer);
      await this.#confirm(stream, from, offer);
    } finally {
      if (this.#current === current) this.#current = undefined;
      finished();
    }
  }

  async #receive(stream: SnapshotStream, { meta, sizeBytes, digest }: Offer): Promise<void> {
    const writer = await this.#config.open(meta, sizeBytes, digest);
    let offsetBytes = writer.offsetBytes;
    this.#counts.resumedBytes += offsetBytes;
    try {
      await stream.write(encodeSnapshotFrame({ kind: 'accept', offsetBytes }));
      while (offsetBytes < sizeBytes) {
        const chunk = await stream.receive(CHUNK_MS_MAX);
        if (chunk.kind !== 'chunk' || chunk.offsetBytes !== offsetBytes) {
          await stream.write(encodeSnapshotFrame({ kind: 'reject', reason: 'damaged' }));
          throw new SnapshotStreamEnd('damaged');
        }
        await this.#onDisk(stream, writer.write(chunk.data));
        offsetBytes += chunk.data.length;
        this.#counts.receivedBytes += chunk.data.length;
        await stream.write(encodeSnapshotFrame({ kind: 'ack', offsetBytes }));
      }
      await this.#onDisk(stream, writer.finish());
      this.#counts.received++;
    } catch (error) {
      await writer.abandon();
      throw error;
    }
  }

  /** Reports a failed write to the sender too, so that it appears in the leader's log. */
  async #onDisk(stream: SnapshotStream, writing: Promise<void>): Promise<void> {
    try {
      await writing;
    } catch (error) {
      await stream.write(encodeSnapshotFrame({ kind: 'reject', reason: 'disk' }));
      stream.finish();
      throw error;
    }
  }
}
