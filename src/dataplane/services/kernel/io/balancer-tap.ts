import { closeSync, writevSync } from 'node:fs';
import { type Poll, pollReadable } from '../../../../base/io/ffi.ts';
import { calls, VNET_HEADER_BYTES } from '../../../io/index.ts';

const FRAMES_PER_TURN = 128;
const NO_OFFLOADS = Buffer.alloc(VNET_HEADER_BYTES);

/** The data process's end of the TAP `shoal-flows`, on which the programs send their upcalls. */
export class BalancerTap {
  readonly fd: number;
  readonly #onFrame: (frame: Buffer) => void;
  readonly #poll: Poll;

  /** Takes the descriptor. @param onFrame The frame is valid during the call. */
  constructor(fd: number, onFrame: (frame: Buffer) => void) {
    const bytes = Buffer.alloc(1 << 17);
    this.fd = fd;
    this.#onFrame = onFrame;
    this.#poll = pollReadable(fd, () => {
      for (let i = 0; i < FRAMES_PER_TURN; i++) {
        const length = calls().read(fd, bytes, bytes.length);
        if (length <= 0) return;
        onFrame(bytes.subarray(VNET_HEADER_BYTES, length));
      }
    });
  }

  /** When this returns, `from_balancer` has already handled the frame. */
  write(frame: Buffer): void {
    try {
      writevSync(this.fd, [NO_OFFLOADS, frame]);
    } catch {
      // The frame is lost, as any packet may be. A link that is down or deleted is noticed through netlink.
    }
  }

  /** Closes this TAP. @returns A new one on `fd`, with the same listener. */
  replace(fd: number): BalancerTap {
    this.close();
    return new BalancerTap(fd, this.#onFrame);
  }

  close(): void {
    this.#poll.close();
    closeSync(this.fd);
  }
}
