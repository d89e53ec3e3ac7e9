const WARNING_BYTES = 10e9;

/** Predicts the traffic of a run from its streams so far, and warns once, before it exceeds 10 GB. */
export class Volume {
  readonly #warn: (bytes: number) => Promise<void>;
  #leftMs = 0;
  #sentMs = 0;
  #sentBytes = 0;
  #warning: Promise<void> | undefined;

  /** @param warn Streams wait for it, and are not started if it rejects. */
  constructor(warn: (bytes: number) => Promise<void>) {
    this.#warn = warn;
  }

  /** @param ms Duration of all streams to come. */
  plan(ms: number): void {
    this.#leftMs = ms;
  }

  /** @param send Sends for `ms`; the `value` of its result is in bits per second. */
  async send<Result extends { readonly value: number }>(
    ms: number,
    send: () => Promise<Result>,
  ): Promise<Result> {
    const bytes = this.#sentBytes * (1 + Math.max(this.#leftMs, ms) / (this.#sentMs || 1));
    if (bytes > WARNING_BYTES) this.#warning ??= this.#warn(bytes);
    await this.#warning;
    const result = await send();
    this.#leftMs -= ms;
    this.#sentMs += ms;
    this.#sentBytes += (result.value * ms) / 8000;
    return result;
  }
}
