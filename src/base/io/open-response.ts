import { type IncomingMessage, request as plainRequest } from 'node:http';
import { type RequestOptions, request as secureRequest } from 'node:https';

/** Sends a request without a body. `timeoutMs` ends with the response's headers; the caller reads or destroys its body. */
export function openResponse(
  url: URL,
  options: RequestOptions,
  timeoutMs: number,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const send = url.protocol === 'http:' ? plainRequest : secureRequest;
    const request = send(url, options, (response) => {
      clearTimeout(timer);
      // Reading the body reports its errors.
      resolve(response.on('error', () => {}));
    });
    const timer = setTimeout(
      () => request.destroy(new Error(`no response within ${timeoutMs / 1000} s`)),
      timeoutMs,
    );
    request.on('error', reject);
    request.on('close', () => {
      clearTimeout(timer);
      // A response with the status 101 closes the request without any other event.
      setImmediate(() => reject(new Error('the connection was closed')));
    });
    request.end();
  });
}
