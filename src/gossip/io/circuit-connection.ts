import type { Duplex } from 'node:stream';
import {
  AbstractMultiaddrConnection,
  type AbstractMultiaddrConnectionInit,
  type SendResult,
} from '@libp2p/utils';

/** A relayed byte stream in the form that libp2p's transports have. Import it dynamically, like libp2p. */
export class CircuitConnection extends AbstractMultiaddrConnection {
  readonly #circuit: Duplex;

  constructor(circuit: Duplex, init: AbstractMultiaddrConnectionInit) {
    super(init);
    this.#circuit = circuit;
    const onClose = () => this.abort(new Error('circuit closed'));
    circuit.on('data', (bytes: Buffer) => this.onData(bytes));
    circuit.on('drain', () => this.safeDispatchEvent('drain'));
    circuit.once('end', onClose).once('close', onClose);
    if (circuit.destroyed) onClose();
  }

  sendData(data: { subarray(): Uint8Array }): SendResult {
    const bytes = data.subarray();
    return { sentBytes: bytes.length, canSendMore: this.#circuit.write(bytes) };
  }

  sendClose(): Promise<void> {
    this.#circuit.end();
    return Promise.resolve();
  }

  sendReset(): void {
    this.#circuit.destroy();
  }

  sendPause(): void {
    this.#circuit.pause();
  }

  sendResume(): void {
    this.#circuit.resume();
  }
}
