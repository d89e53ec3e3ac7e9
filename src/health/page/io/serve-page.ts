import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { errorMessage } from '../../../base/error.ts';
import { builtProgram } from '../../../base/io/package-root.ts';
import { type Page, VIEW_PATH } from '../core/page.ts';

const hashOf = (text: string) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;

/**
 * One self-contained HTML file: the program of `health/page/browser`, and the page as JSON.
 *
 * @param page `live`: the status page, which requests its content from the agent.
 */
export function pageHtml(page: Page | 'live'): string {
  const script = readFileSync(builtProgram('page.js'), 'utf8');
  const style = readFileSync(builtProgram('page.css'), 'utf8');
  const policy = [
    "default-src 'none'",
    "base-uri 'none'",
    'img-src data:',
    `script-src ${hashOf(script)}`,
    `style-src ${hashOf(style)}`,
    ...(page === 'live' ? ["connect-src 'self'"] : []),
  ];
  // Without `<`, no text can end the element or open a comment (HTML §4.12.1.3).
  const content = JSON.stringify(page).replaceAll('<', '\\u003c');
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="${policy.join('; ')}">
<link rel="icon" href="data:,">
<title>Shoal</title>
<style>${style}</style>
<div id="root"></div>
<noscript>This page needs JavaScript.</noscript>
<script type="application/json" id="content">${content}</script>
<script>${script}</script>
</html>
`;
}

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
    const query = new URLSearchParams(url.slice(path.length));
    if (path === '/') send(200, 'text/html', pageHtml('live'));
    else if (path === VIEW_PATH) send(200, 'application/json', JSON.stringify(await view(query)));
    else response.writeHead(404).end();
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
