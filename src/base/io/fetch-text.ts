import { type IncomingHttpHeaders, request as plainRequest } from 'node:http';
import { type RequestOptions, request as secureRequest } from 'node:https';

export interface FetchedText {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  /** A body above the limit counts as empty, or is cut with `keepsStart`. */
  readonly text: string;
}

export interface FetchLimits {
  readonly timeoutMs: number;
  readonly bytesMax: number;
  readonly keepsStart?: boolean;
}

/** Sends one request on a new connection, and follows no redirect. `fetch` can take neither a root nor a `Host`. */
export function fetchText(
  url: string,
  options: RequestOptions,
  { timeoutMs, bytesMax, keepsStart }: FetchLimits,
  body?: string,
): Promise<FetchedText> {
  return new Promise((resolve, reject) => {
    const send = url.startsWith('http:') ? plainRequest : secureRequest;
    const request = send(url, { agent: false, ...options }, (response) => {
      const { statusCode: status = 0, headers } = response;
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on('error', reject);
      response.on('end', () =>
        resolve({ status, headers, text: Buffer.concat(chunks).toString() }),
      );
      response.on('data', (chunk: Buffer) => {
        bytes += chunk.length;
        if (bytes <= bytesMax) return void chunks.push(chunk);
        const text = keepsStart ? Buffer.concat([...chunks, chunk], bytesMax).toString() : '';
        resolve({ status, headers, text });
        request.destroy();
      });
    });
    const timer = setTimeout(
      () => request.destroy(new Error(`no answer within ${timeoutMs / 1_000} s`)),
      timeoutMs,
    );
    request.on('error', reject);
    request.on('close', () => {
      clearTimeout(timer);
      // An answer with the status 101 closes the request without any other event.
      setImmediate(() => reject(new Error('the connection was closed')));
    });
    request.end(body);
  });
}

/** Node.js gives no message if all addresses of a name fail. */
export function describeError(error: unknown): string {
  const { message, code } = error as NodeJS.ErrnoException;
  return message || code || 'unknown error';
}
