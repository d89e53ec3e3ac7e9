import { type Poll, pollReadable } from '../../base/io/ffi.ts';
import { calls, configured, openSocket, setSocketOption } from '../../dataplane/io/index.ts';
import { EXEMPT_PRIORITY } from '../wire/packet.ts';

const WNOHANG = 1;

/** A non-blocking socket whose packets no fault affects. */
export function openExemptSocket(family: number, type: number, protocol: number): number {
  const socket = openSocket(family, type, protocol);
  return configured(socket, (fd) => setSocketOption(fd, 'SO_PRIORITY', EXEMPT_PRIORITY));
}

/** Removes the zombie of a child that Node did not start. @returns Whether the child still runs. */
export const reapChild = (pid: number): boolean => calls().waitpid(pid, null, WNOHANG) === 0;

/** A poll ends when it is garbage collected. */
const polls = new Set<Poll>();

/** Polls the descriptor until the result is called. */
export function onReadable(fd: number, read: () => void): () => void {
  const poll = pollReadable(fd, read);
  polls.add(poll);
  return () => {
    polls.delete(poll);
    poll.close();
  };
}
