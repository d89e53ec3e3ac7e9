/** `AbortSignal.timeout` for a duration from a spec, which has nanoseconds and may exceed the 31 bits of a timer. */
export const timeoutSignal = (ms: number): AbortSignal =>
  AbortSignal.timeout(Math.min(Math.ceil(ms), 0x7fff_ffff));
