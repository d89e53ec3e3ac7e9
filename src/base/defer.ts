/**
 * Runs `release` when the enclosing block ends: `using _subscription = defer(unsubscribe)`. Use `finally` for a release
 * that can fail, because `using` would hide an earlier error of the block in a `SuppressedError`.
 */
export const defer = (release: () => void): Disposable => ({ [Symbol.dispose]: () => release() });
