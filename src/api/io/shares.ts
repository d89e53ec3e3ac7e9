import type { Writable } from 'node:stream';
import type { Caller } from '../../model/access.ts';
import { unavailable } from '../wire/errors.ts';

/**
 * Keeps a quarter of a limit for admins. One credential or service gets a quarter at most.
 *
 * @returns A function that counts a stream until it closes, or throws ApiError API_UNAVAILABLE.
 */
export function shareLimit(what: string, limit: number) {
  const holders = new Map<Writable, string>();
  return ({ role, via, name, credential = name }: Caller, stream: Writable): void => {
    if (role === 'admin' || stream.destroyed) return;
    const holder = `${via} ${credential}`;
    const refuse = (whose: string, count: number, remedy: string) =>
      unavailable(`too many ${what} of ${whose} (limit: ${count}): ${remedy}`);
    const own = holders
      .values()
      .filter((one) => one === holder)
      .toArray().length;
    if (own >= limit / 4) throw refuse(name, own, 'close one first');
    if (holders.size >= limit * 0.75)
      throw refuse('viewers and deployers', holders.size, 'try later');
    holders.set(stream, holder);
    stream.once('close', () => holders.delete(stream));
  };
}
