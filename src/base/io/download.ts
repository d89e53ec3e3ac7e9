import { findProxy } from '../proxy-variables.ts';
import { sendRequest } from './http-request.ts';
import { readBounded } from './read-bounded.ts';

const REDIRECTS_MAX = 10;

/** Gets a file from the internet, through the environment's proxy. Follows redirects, and gives each request `timeoutMs`. */
export async function downloadFile(
  first: URL,
  { timeoutMs, bytesMax }: { readonly timeoutMs: number; readonly bytesMax: number },
): Promise<Buffer> {
  let url = first;
  for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
    const request = {
      headers: { 'user-agent': 'shoal' },
      proxy: findProxy(url, process.env),
      timeoutMs,
    };
    const result = await sendRequest<Buffer | URL>(url, request, (response) => {
      const { statusCode: status = 0, headers } = response;
      if (status === 200) return readBounded(response, bytesMax);
      response.destroy();
      if (status >= 300 && status < 400 && headers.location) return new URL(headers.location, url);
      throw new Error(`status ${status}`);
    });
    if (!(result instanceof URL)) return result;
    url = result;
  }
  throw new Error('it redirects too often');
}
