import { optimizeEagerly, setV8Flags } from '../base/io/memory-settings.js';

/** By this time the process has written its code caches, which needs the V8 flags of its start. */
const STARTUP_MS = 22_000;
const FRAMES_MIN = 2000;

/**
 * A node's processes optimize JavaScript late, to save memory. But unoptimized code adds about 50 µs to each packet that
 * wakes the packet thread (ADR 91), so a thread that carries traffic lowers the threshold.
 */
export class EagerOptimization {
  readonly #notBeforeMs = performance.now() + STARTUP_MS;
  #isOn = false;

  /** @param frames The number of frames that the thread has read from and written to endpoints. */
  update(frames: number): void {
    if (this.#isOn || frames < FRAMES_MIN || performance.now() < this.#notBeforeMs) return;
    this.#isOn = true;
    optimizeEagerly();
    // The thread writes its own code cache in an exit listener.
    process.prependListener('exit', () => setV8Flags('tuned'));
  }
}
