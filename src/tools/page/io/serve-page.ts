import type { IncomingMessage, ServerResponse } from 'node:http';
import { errorMessage } from '../../../base/error.js';
import { VIEW_PATH } from '../core/views.js';
import { pageHtml } from './html.js';

/** Resolves to the `Page` for the query of `VIEW_PATH`. */
export type ViewSource = (query: URLSearchParams) => Promise<unknown>;

/** Answers for `/` and for views; with 404 for any other `url`. */
export async function servePage(
  url: string,
  response: ServerResponse,
  view: ViewSource,
): Promise<void> {
  const [path = ''] = url.split('?');
  const send = (status: number, type: string, body: string) => {
    const headers = {
      'Content-Type': `${type}; charset=utf-8`,
      'Cache-Control': 'no-store',
      'X-Content-Type-Options': 'nosniff',
    };
    response.writeHead(status, headers).end(body);
  };
  try {
    if (path === '/') send(200, 'text/html', pageHtml('live'));
    else if (path !== VIEW_PATH) response.writeHead(404).end();
    else
      send(
        200,
        'application/json',
        JSON.stringify(await view(new URLSearchParams(url.slice(path.length)))),
      );
  } catch (error) {
    send(500, 'text/plain', `${errorMessage(error)}\n`);
  }
}

/** Whether the client is on this host, and is not a web site whose name was pointed at loopback (DNS rebinding). */
export function isLocalRequest({ socket, headers }: IncomingMessage): boolean {
  return (
    /^(?:(?:::ffff:)?127\.|::1$)/.test(socket.remoteAddress ?? '') &&
    /^(?:localhost|127(?:\.\d+){3}|\[::1\])(?::\d+)?$/i.test(headers.host ?? '')
  );
}
