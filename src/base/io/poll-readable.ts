import koffi from 'koffi';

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
