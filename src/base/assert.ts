/** A bug. Caught only at the top level, which logs it and exits. */
export class AssertionFailed extends Error {
  override readonly name = 'AssertionFailed';
}

/** Checks our own logic. Do not use it for data from peers or operators. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionFailed(message);
}

/** Makes a `switch` over a union exhaustive at compile time. */
export function unreachable(value: never): never {
  throw new AssertionFailed(`unreachable: ${JSON.stringify(value)}`);
}
