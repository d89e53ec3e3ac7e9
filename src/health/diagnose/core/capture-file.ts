import { printable } from '../../../base/printable.ts';
import { pcapng } from '../../../dataplane/inspect/index.ts';
import type { CaptureBatch } from '../wire/capture.ts';

/** Time that a packet waits for earlier ones from other nodes. */
const REORDER_MS = 500;

interface Limits {
  readonly packets: number;
  readonly bytes: number;
  readonly snapBytes: number;
}

/** Merges the batches of several nodes into the blocks of one pcapng file. */
export class CaptureFile {
  packets = 0;
  readonly #limits: Limits;
  /** Counts the dropped packets of each interface. */
  readonly #drops: number[] = [];
  readonly #names = new Map<string, string>();
  readonly #blocks = [pcapng.section('shoal capture')];
  readonly #waiting: { atUs: number; dueMs: number; block: Buffer }[] = [];
  #bytes = 0;
  #lastUs = 0;

  constructor(limits: Limits) {
    this.#limits = limits;
  }

  get isFull(): boolean {
    return this.packets >= this.#limits.packets || this.#bytes >= this.#limits.bytes;
  }

  get links(): number {
    return this.#drops.length;
  }

  get drops(): number {
    return this.#drops.reduce((sum, count) => sum + count, 0);
  }

  /** @returns The receiver of that node's batches. */
  addNode(hostname: string): (batch: CaptureBatch, nowMs: number) => void {
    const { snapBytes } = this.#limits;
    /** The file's number of each interface of the node. */
    const numbers: number[] = [];
    return ({ links, names, packets, drops }, nowMs) => {
      for (const { name, description } of links) {
        numbers.push(this.#drops.push(0) - 1);
        const block = pcapng.link(
          printable(`${name}@${hostname}`),
          printable(description),
          snapBytes,
        );
        this.#blocks.push(this.#counted(block));
      }
      for (const [address, name] of names) {
        if (this.#names.get(address) !== name)
          this.#blocks.push(this.#counted(pcapng.nameBlock(address, printable(name))));
        this.#names.set(address, name);
      }
      for (const { link, base64, ...packet } of packets) {
        const number = numbers[link];
        if (number === undefined || this.isFull) continue;
        const bytes = Buffer.from(base64, 'base64').subarray(0, Math.min(snapBytes, packet.length));
        const block = this.#counted(pcapng.packet(number, { ...packet, bytes }));
        this.#waiting.push({ atUs: packet.atUs, dueMs: nowMs + REORDER_MS, block });
        this.#lastUs = Math.max(this.#lastUs, packet.atUs);
        this.packets++;
      }
      for (const [link, count] of drops)
        if (link < numbers.length) this.#drops[numbers[link]!]! += count;
    };
  }

  /** Returns the next whole blocks. */
  take(nowMs: number): Buffer {
    this.#waiting.sort((a, b) => a.atUs - b.atUs);
    const last = this.#waiting.findLastIndex(({ dueMs }) => dueMs <= nowMs);
    const due = this.#waiting.splice(0, last + 1);
    return Buffer.concat([...this.#blocks.splice(0), ...due.map(({ block }) => block)]);
  }

  /** Returns the rest of the file. */
  finish(): Buffer {
    const statistics = this.#drops.map((drops, link) =>
      pcapng.statistics(link, this.#lastUs, drops),
    );
    return Buffer.concat([this.take(Number.POSITIVE_INFINITY), ...statistics]);
  }

  #counted(block: Buffer): Buffer {
    this.#bytes += block.length;
    return block;
  }
}
