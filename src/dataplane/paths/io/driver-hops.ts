import { chooseSource, type NativePacketIo, NO_SOURCE, type VtepSource } from '../../io/index.js';
import type { Hop } from '../core/carrier.js';
import type { EnvelopeOffload } from '../core/path-handler.js';
import type { RingCipher } from './cipher.js';

/** Passes the carrier's hops to the native driver, each when a frame first takes it. */
export class DriverHops implements EnvelopeOffload {
  readonly #io: NativePacketIo;
  readonly #cipher: RingCipher;
  /** By the peer's index. */
  readonly #passed = new Map<number, Hop>();
  #source = NO_SOURCE;

  constructor(io: NativePacketIo, cipher: RingCipher) {
    this.#io = io;
    this.#cipher = cipher;
  }

  setSource(source: VtepSource): void {
    this.#source = source;
    this.#passed.clear();
  }

  peerAt(index: number): string | undefined {
    return this.#cipher.peerAt(index);
  }

  prepare(hop: Hop): number {
    const index = this.#cipher.prepare(hop.peer);
    const relay = hop.relay === undefined ? -1 : this.#cipher.prepare(hop.relay);
    if (index === -1 || (relay === -1 && hop.relay !== undefined)) return -1;
    if (this.#passed.get(index) === hop) return index;
    const { to, isFromDataPort } = hop;
    const source = isFromDataPort ? undefined : chooseSource(this.#source, to.address);
    this.#io.setHop(index, {
      address: to.address,
      udpPort: to.port,
      source,
      isFromDataPort,
      relay,
    });
    this.#passed.set(index, hop);
    return index;
  }
}
