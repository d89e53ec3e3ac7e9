import { close } from 'node:fs';
import { calls, type Netlink } from '../../dataplane/io/index.ts';
import { DELAY_MS_MAX } from '../wire/messages.ts';
import type { Capture, CaptureHook, CapturePoint } from './capture.ts';
import { type FaultTap, FrameSender, headerBytesOf, openFaultTap } from './frames.ts';
import { onReadable } from './sys.ts';

const PACKETS_PER_TURN = 256;
/** A packet waits at most this long under one delay with its jitter. */
const SEND_AFTER_CLOSE_MS = 2 * DELAY_MS_MAX;

const received = Buffer.alloc(1 << 16);

export interface LinkTapOptions extends CapturePoint {
  readonly capture: Capture;
  onFrames(frames: readonly Buffer[], tap: LinkTap): void;
}

/**
 * Takes the affected packets from one direction of a link, and sends them on. The TAP is in the link's namespace,
 * because a redirect cannot leave that.
 */
export class LinkTap {
  readonly headerBytes: number;
  readonly #options: LinkTapOptions;
  #tap: FaultTap | undefined;
  #hook: CaptureHook | undefined;
  /** Only for outgoing packets. */
  #sender: FrameSender | undefined;
  #stopReading = () => {};

  private constructor(options: LinkTapOptions) {
    this.#options = options;
    this.headerBytes = headerBytesOf(options.link);
  }

  /** @param netlink A socket in the link's namespace. */
  static async open(netlink: Netlink, options: LinkTapOptions): Promise<LinkTap> {
    const tap = new LinkTap(options);
    try {
      await tap.#open(netlink);
      return tap;
    } catch (error) {
      await tap.close();
      throw error;
    }
  }

  get linkName(): string {
    return this.#options.link.name;
  }

  renew(): void {
    this.#hook?.renew();
  }

  send(frame: Buffer): void {
    if (this.#options.isIncoming) this.#hook?.release(frame);
    else this.#sender?.send(frame);
  }

  /** Stops diverting. Outgoing packets that wait in the shaper can still be sent. */
  async close(): Promise<void> {
    const [tap, hook] = [this.#tap, this.#hook];
    if (tap === undefined) return;
    hook?.stop();
    this.#stopReading();
    this.#tap = undefined;
    this.#hook = undefined;
    // Deleting a link blocks for tens of milliseconds, which would delay the packets of other links.
    close(tap.fd, () => {});
    setTimeout(() => this.#sender?.close(), SEND_AFTER_CLOSE_MS).unref();
    await hook?.close();
  }

  async #open(netlink: Netlink): Promise<void> {
    const { netns, link, capture, isIncoming } = this.#options;
    this.#tap = await openFaultTap(netlink, netns, link);
    const { fd } = this.#tap;
    if (!isIncoming) this.#sender = new FrameSender(netns, link.index, this.headerBytes);
    this.#hook = await capture.attach(netlink, this.#options, this.#tap);
    const stopPolling = onReadable(fd, () => this.#read(fd));
    this.#stopReading = () => {
      this.#read(fd);
      stopPolling();
    };
  }

  #read(fd: number): void {
    const frames: Buffer[] = [];
    while (frames.length < PACKETS_PER_TURN) {
      const length = calls().read(fd, received, received.length);
      if (length <= 0) break;
      frames.push(Buffer.from(received.subarray(0, length)));
    }
    this.#options.onFrames(frames, this);
  }
}
