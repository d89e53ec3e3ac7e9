import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { abortWith } from '../../base/io/abort-with.ts';
import { OperationError } from '../../model/operation-outcome.ts';
import type { Reply } from './call.ts';

/** A long operation sends an empty line this often, so that its client can tell it from a lost node. */
const HEARTBEAT_MS = 5_000;

/** Returns a signal that aborts when the response closes, or with one of `signals`. */
export function watchClose(response: ServerResponse, ...signals: AbortSignal[]): AbortSignal {
  const closed = new AbortController();
  if (response.destroyed) closed.abort();
  response.once('close', () => closed.abort());
  return abortWith(closed, ...signals);
}

/** The response has empty lines while the work goes on, and then a line of JSON with `result` or `error`. */
export function longOperation(
  work: (signal: AbortSignal, request: IncomingMessage) => Promise<object>,
): Reply {
  return {
    kind: 'raw',
    async serve(request, response) {
      const signal = watchClose(response);
      response.writeHead(200, { 'Content-Type': 'application/x-ndjson' }).flushHeaders();
      const heartbeat = setInterval(() => response.write('\n'), HEARTBEAT_MS);
      const outcome = await work(signal, request).then(
        (result) => ({ result }),
        (error: Error) => ({
          error: error.message,
          ...(error instanceof OperationError && { code: error.code }),
        }),
      );
      clearInterval(heartbeat);
      response.write(`${JSON.stringify(outcome)}\n`);
      // A client that is still sending would lose that line if the connection closed now.
      if (!request.complete) await once(request.resume(), 'end', { signal }).catch(() => {});
      response.end();
    },
  };
}
