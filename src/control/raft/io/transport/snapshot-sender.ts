import type { Duplex } from 'node:stream';
import { nowMs } from '../../../../base/io/driver.ts';
import type { Logger } from '../../../../base/logger.ts';
import { discardStream } from '../../../transport/channel.ts';
import type { Member, RaftId, Term } from '../../core/types.ts';
import type { SnapshotReader } from '../storage/storage.ts';
import { CHUNK_BYTES_MAX, encodeHello, encodeSnapshotFrame } from './frames.ts';
import { SnapshotStream, SnapshotStreamEnd } from './snapshot-stream.ts';
import { DIAL_MS_MAX, SNAPSHOT_ANSWER_MS_MAX } from './snapshot-timers.ts';

/** Unacknowledged bytes. */
const WINDOW_BYTES_MAX = 8 * CHUNK_BYTES_MAX;
/** Rate limit, so that log replication on the same network and disks is not delayed. */
const BYTES_PER_SECOND_MAX = 64 << 20;
/** Delay before a failure is reported: the core then requests the snapshot again at once. */
const RETRY_MS_MIN = 250;

export interface SnapshotSenderConfig {
  readonly self: RaftId;
  readonly log: Logger;
  readonly dial: (member: Member, signal: AbortSignal) => Promise<Duplex>;
  /** Opens the latest snapshot, or a new one if the log no longer reaches back to it. */
  readonly open: () => Promise<SnapshotReader>;
  readonly onSent: (to: RaftId, ok: boolean) => void;
}

interface Transmission {
  readonly abort: AbortController;
  stream?: SnapshotStream;
}

/** Sends snapshots to followers that need compacted entries; one at a time to each. */
export class SnapshotSender {
  readonly #config: SnapshotSenderConfig;
  readonly #running = new Map<RaftId, Transmission>();
  readonly #retries = new Set<NodeJS.Timeout>();
  #stopped = false;
  readonly #counts = { sent: 0, failed: 0, sentBytes: 0 };

  constructor(config: SnapshotSenderConfig) {
    this.#config = config;
  }

  stats() {
    return { ...this.#counts };
  }

  /** Reports the result once, through `onSent`. @param term Term in which this member leads. */
  send(member: Member, term: Term): void {
    if (this.#stopped || this.#running.has(member.id)) return;
    const transmission: Transmission = { abort: new AbortController() };
    this.#running.set(member.id, transmission);
    const { log, onSent } = this.#config;
    this.#transmit(member, term, transmission).then(
      () => {
        this.#running.delete(member.id);
        this.#counts.sent++;
        log.info({ to: member.id }, 'snapshot sent');
        onSent(member.id, true);
      },
      (error: unknown) => {
        this.#counts.failed++;
        log.warn({ to: member.id, err: error }, 'snapshot not sent, will retry');
        const timer = setTimeout(() => {
          this.#retries.delete(timer);
          this.#running.delete(member.id);
          if (!this.#stopped) onSent(member.id, false);
        }, RETRY_MS_MIN);
        this.#retries.add(timer);
      },
    );
  }

  /** Leadership was lost: the next leader sends its own snapshots. */
  abort(): void {
    for (const { abort, stream } of this.#running.values()) {
      abort.abort();
      stream?.end();
    }
  }

  tick(): void {
    for (const { stream } of this.#running.values()) stream?.tick();
  }

  stop(): void {
    this.#stopped = true;
    for (const timer of this.#retries) clearTimeout(timer);
    this.abort();
  }

  async #transmit(member: Member, term: Term, transmission: Transmission): Promise<void> {
    const reader = await this.#config.open();
    try {
      const duplex = await this.#dial(member, transmission.abort);
      const stream = new SnapshotStream(duplex);
      transmission.stream = stream;
      try {
        await this.#offer(stream, reader, member.id, term);
      } finally {
        stream.end();
      }
    } finally {
      await reader.close();
    }
  }

  async #dial(member: Member, abort: AbortController): Promise<Duplex> {
    using _timer = setTimeout(() => abort.abort(), DIAL_MS_MAX);
    const stream = await this.#config.dial(member, abort.signal);
    if (!abort.signal.aborted) return stream;
    discardStream(stream);
    throw new SnapshotStreamEnd('closed');
  }

  async #offer(
    stream: SnapshotStream,
    reader: SnapshotReader,
    to: RaftId,
    term: Term,
  ): Promise<void> {
    const { meta, sizeBytes, digest } = reader;
    void stream.write(encodeHello({ from: this.#config.self, to }));
    await stream.write(encodeSnapshotFrame({ kind: 'offer', term, meta, sizeBytes, digest }));
    const reply = await stream.receive(SNAPSHOT_ANSWER_MS_MAX);
    if (reply.kind === 'done') return;
    if (reply.kind !== 'accept' || reply.offsetBytes > sizeBytes)
      throw new SnapshotStreamEnd(reply.kind === 'reject' ? reply.reason : 'malformed_frame');
    await this.#sendFrom(reply.offsetBytes, stream, reader);
  }

  async #sendFrom(from: number, stream: SnapshotStream, reader: SnapshotReader): Promise<void> {
    const startMs = nowMs();
    let sent = from;
    let acked = from;
    for (;;) {
      while (sent < reader.sizeBytes && sent - acked < WINDOW_BYTES_MAX && stream.pending === 0) {
        const data = await reader.read(sent, CHUNK_BYTES_MAX);
        if (data.length === 0) throw new Error('snapshot ends before its announced size');
        await stream.write(encodeSnapshotFrame({ kind: 'chunk', offsetBytes: sent, data }));
        // The receiver may confirm the last chunk, and close the stream, before its write resolves.
        sent += data.length;
        if (stream.ended) break;
        this.#counts.sentBytes += data.length;
        const aheadMs = ((sent - from) / BYTES_PER_SECOND_MAX) * 1_000 - (nowMs() - startMs);
        if (aheadMs >= 1) await new Promise((resolve) => setTimeout(resolve, aheadMs));
      }
      const reply = await stream.receive(SNAPSHOT_ANSWER_MS_MAX);
      if (reply.kind === 'done' && sent === reader.sizeBytes) return;
      if (reply.kind !== 'ack' || reply.offsetBytes > sent)
        throw new SnapshotStreamEnd(reply.kind === 'reject' ? reply.reason : 'malformed_frame');
      acked = reply.offsetBytes;
    }
  }
}
