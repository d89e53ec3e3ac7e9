/** Sends probes to a task from inside its network namespace. */
import { type IncomingHttpHeaders, request } from 'node:http';
import { Socket } from 'node:net';
import { attempt } from '../../base/attempt.ts';
import { formatHostPort } from '../../base/host-port.ts';
import type { ProbeAnswer } from '../../model/readiness-evidence.ts';
import { passesProbe, type TaskProbe, type Visitor } from '../../runtime/index.ts';

/** The connection preface of HTTP/2 with empty settings, which a server answers with its own (RFC 9113 §3.4). */
const H2_PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0', 'latin1');
const H2_SETTINGS = { type: 4, typeAt: 3 };
const HEADER_BYTES_MAX = 1 << 18;
const REDIRECTS = new Set<ProbeAnswer>([301, 302, 303, 307, 308]);
const REDIRECTS_MAX = 10;

interface Response {
  readonly answer: ProbeAnswer;
  readonly headers?: IncomingHttpHeaders;
}

type Send = (probe: TaskProbe, cookie?: string) => Promise<Response>;

/** Never rejects. @param open Returns the file descriptor of a TCP socket in the task's namespace. */
export async function askTask(
  probe: TaskProbe,
  address: string,
  open: () => number,
): Promise<ProbeAnswer> {
  const send: Send = (one, cookie) => exchange(one, address, open, cookie);
  const { kind, visitor, status } = probe;
  if (kind !== 'http' || visitor === undefined) return (await send(probe)).answer;
  if (status === undefined) return followRedirects(probe, visitor, send);
  const { answer } = await send(probe);
  if (passesProbe(probe, answer) || typeof answer !== 'number' || answer >= 500) return answer;
  // A health endpoint may exist only in the default virtual host, or refuse requests that have passed a proxy.
  const direct = await send({ ...probe, visitor: undefined });
  return passesProbe(probe, direct.answer) ? direct.answer : answer;
}

/**
 * Follows redirects within the route, with cookies, as a browser would. Every request goes to the same task, whatever
 * `Location` says. The target of a redirect may belong to another service, so a 4xx there is not held against the task.
 */
async function followRedirects(probe: TaskProbe, visitor: Visitor, send: Send) {
  const endMs = performance.now() + probe.timeoutMs;
  const cookies = new Map<string, string>();
  let { path } = probe;
  let first: ProbeAnswer | undefined;
  for (let count = 0; count <= REDIRECTS_MAX; count++) {
    const timeoutMs = Math.max(1, endMs - performance.now());
    const cookie = [...cookies.values()].join('; ');
    const { answer, headers = {} } = await send({ ...probe, path, timeoutMs }, cookie);
    first ??= answer;
    if (typeof answer === 'number' && answer >= 500) return answer;
    const next = REDIRECTS.has(answer) && resolveRedirect(headers.location, path, probe, visitor);
    if (!next) return first;
    path = next;
    for (const line of headers['set-cookie'] ?? []) {
      const [pair = ''] = line.split(';', 1);
      cookies.set(pair.split('=', 1)[0] ?? '', pair);
    }
  }
  return 'loop';
}

/** Returns the path and query of a redirect's target, if the proxy would pass it to the same route. */
function resolveRedirect(
  location: string | undefined,
  from: string,
  route: TaskProbe,
  { scheme, host }: Visitor,
): string | undefined {
  const url = location && attempt(() => new URL(location, `${scheme}://${host}${from}`));
  // The proxy redirects HTTP to HTTPS. On a site without a certificate, a CDN in front may serve HTTPS.
  if (!url || url.host !== host || !['http:', `${scheme}:`].includes(url.protocol))
    return undefined;
  const isBelow = route.path === '/' || `${url.pathname}/`.startsWith(`${route.path}/`);
  return isBelow ? url.pathname + url.search : undefined;
}

function exchange(probe: TaskProbe, address: string, open: () => number, cookie = '') {
  return new Promise<Response>((resolve) => {
    const socket = attempt(() => new Socket({ fd: open(), readable: true, writable: true }));
    if (socket === undefined) return resolve({ answer: 'silent' });
    const end = (response: Response) => {
      clearTimeout(timer);
      socket.destroy();
      resolve(response);
    };
    const fail = () => end({ answer: 'silent' });
    const timer = setTimeout(fail, probe.timeoutMs);
    socket.on('error', fail).on('close', fail);
    if (probe.kind === 'tcp') socket.once('connect', () => end({ answer: 'accepted' }));
    else if (probe.kind === 'h2c') {
      socket.once('connect', () => socket.write(H2_PREFACE));
      socket.once('data', (bytes: Buffer) =>
        end({ answer: bytes[H2_SETTINGS.typeAt] === H2_SETTINGS.type ? 'accepted' : 'silent' }),
      );
    } else {
      // `request` throws if the task has sent a cookie with a NUL character.
      const sent = attempt(() => requestHttp(socket, probe, address, cookie));
      if (sent === undefined) return fail();
      sent.on('error', fail);
      sent.once('response', ({ statusCode = 0, headers }) => end({ answer: statusCode, headers }));
    }
    socket.connect({ host: address, port: probe.port });
  });
}

/** The body of the response is not read. The parser accepts what the proxy would pass on. */
function requestHttp(socket: Socket, probe: TaskProbe, address: string, cookie: string) {
  const { path, port, visitor } = probe;
  return request({
    path,
    headers: {
      host: visitor?.host ?? formatHostPort({ address, port }),
      'user-agent': 'shoal-check',
      connection: 'close',
      ...(visitor && {
        accept: '*/*',
        'x-forwarded-for': visitor.client ?? address,
        'x-forwarded-host': visitor.host,
        'x-forwarded-proto': visitor.scheme,
        'x-real-ip': visitor.client ?? address,
      }),
      ...(cookie !== '' && { cookie }),
    },
    insecureHTTPParser: true,
    maxHeaderSize: HEADER_BYTES_MAX,
    createConnection: () => socket,
  }).end();
}
