import type { Readable } from 'node:stream';

/** The other end of a connection has sent nothing for too long. */
export class IdleTimeout extends Error {}

/** Destroys a body whose sender pauses for too long. The time in which the reader is busy does not count. */
export async function* watchPauses(body: Readable, msMax: number): AsyncGenerator<Buffer> {
  const start = () =>
    setTimeout(() => body.destroy(new IdleTimeout('the sender has stalled')), msMax);
  let timer = start();
  try {
    for await (const chunk of body.iterator({ destroyOnReturn: false })) {
      clearTimeout(timer);
      yield chunk;
      timer = start();
    }
  } finally {
    clearTimeout(timer);
  }
}
