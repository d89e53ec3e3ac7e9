import { closeSync } from 'node:fs';

/** Takes ownership of a descriptor, so that `using` closes it. */
export function ownFd(fd: number): Disposable & { readonly fd: number } {
  return { fd, [Symbol.dispose]: () => closeSync(fd) };
}
