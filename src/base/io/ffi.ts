/**
 * The only module that uses koffi. It fails to load where koffi has no binary, so code that a client runs imports it
 * on demand.
 */
import { getSystemErrorName } from 'node:util';
import koffi from 'koffi';

/** The process itself, in which the C library (glibc or musl) is loaded. */
const ownProcess = koffi.load(null);

/**
 * Declares a function of the C library, by its prototype or by its name and types.
 *
 * @throws Error if the library lacks it.
 */
export const libcFunction: typeof ownProcess.func = ownProcess.func.bind(ownProcess);

/** Of the last call in this thread. */
export const readErrno = (): number => koffi.errno();
export const readErrnoName = (): string => getSystemErrorName(-koffi.errno());
export const writeErrno = (errno: number): void => void koffi.errno(errno);

export const addressOf = (bytes: ArrayBufferView): bigint => koffi.address(bytes);

/** The result shares the memory, which must stay mapped. */
export const viewMemory = (address: bigint, bytes: number): ArrayBuffer =>
  koffi.view(address, bytes);

/** Keep it referenced: the polling ends when it is garbage collected. */
export interface Poll {
  /** Continues after `stop`, or after an error of the descriptor, which ends the polling too. */
  resume(): void;
  stop(): void;
  close(): void;
}

const READABLE = { readable: true } as const;
const doNothing = () => {};

/**
 * Calls `onReadable` for as long as the descriptor can be read.
 *
 * @param onReadable Gets libuv's status, which is negative if the descriptor has an error.
 */
export function pollReadable(fd: number, onReadable: (status: number) => void): Poll {
  // koffi's type declaration has the wrong first argument.
  const callback = (status: unknown) => {
    // koffi opens no callback scope, so the ticks and promises that `onReadable` queues would wait for some other event.
    setImmediate(doNothing);
    onReadable(status as number);
  };
  const handle = koffi.node.poll(fd, READABLE, callback);
  return {
    resume: () => handle.start(READABLE, callback),
    stop: () => handle.stop(),
    close: () => handle.close(),
  };
}
