/** The clients of `life`. Prints one JSON line for each request and for each report of a task, until it is ended. */
import { createSocket } from 'node:dgram';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { createSecureContext } from 'node:tls';
import {
  BLOG,
  FLOATING,
  LAPTOP,
  PARTNER,
  PROBE_GAP_MS_MAX,
  PROBES,
  type Probe,
  REPORT_PORT,
  REQUEST_MS_MAX,
  SHOP,
  UDP_PORT,
} from '../life/names.ts';

const secureContext = createSecureContext({ ca: readFileSync(process.argv[2] ?? '') });
const print = (value: object) => process.stdout.write(`${JSON.stringify(value)}\n`);

/** A proxy may repeat a GET that has lost its task, but not a POST. */
function fetchText(servername: string, path: string, method = 'GET'): Promise<string> {
  const signal = AbortSignal.timeout(REQUEST_MS_MAX);
  const options = { host: FLOATING, servername, path, method, headers: { host: servername } };
  const tls = { agent: false, secureContext, signal };
  return new Promise((resolve, reject) => {
    request({ ...options, ...tls }, async (response) => {
      const body = await response.toArray().then((parts) => parts.join('').trim(), reject);
      if (response.statusCode === 200) resolve(body ?? '');
      else reject(new Error(`status ${response.statusCode} ${body?.slice(0, 160)}`));
    })
      .on('error', reject)
      .end();
  });
}

/** Each question is a new flow, and is not repeated. */
function askByUdp(): Promise<string> {
  const socket = createSocket({ type: 'udp4', signal: AbortSignal.timeout(REQUEST_MS_MAX) });
  return new Promise<string>((resolve, reject) => {
    const end = (settle: () => void) => socket.close(settle).off('close', timeOut);
    const timeOut = () => reject(new Error('no answer'));
    socket.on('close', timeOut);
    socket.once('error', (error) => end(() => reject(error)));
    socket.once('message', (bytes) => end(() => resolve(bytes.toString().trim())));
    socket.connect(UDP_PORT, FLOATING, () => socket.send('?'));
  });
}

const CLIENTS: Record<Probe, readonly [everyMs: number, ask: (id: number) => Promise<string>]> = {
  page: [400, () => fetchText(SHOP, '/')],
  slow: [1_000, () => fetchText(SHOP, '/cgi-bin/slow', 'POST')],
  order: [1_000, (id) => fetchText(SHOP, `/cgi-bin/order?${id}`, 'POST')],
  route: [PROBE_GAP_MS_MAX, () => fetchText(SHOP, '/cgi-bin/route')],
  blog: [500, () => fetchText(BLOG, '/')],
  knock: [PROBE_GAP_MS_MAX, () => fetchText(BLOG, '/cgi-bin/knock')],
  udp: [250, askByUdp],
};

let lastId = 0;
for (const probe of PROBES) {
  const [everyMs, ask] = CLIENTS[probe];
  setInterval(async () => {
    const [id, startMs] = [++lastId, Date.now()];
    const outcome = await ask(id).then(
      (answer) => ({ answer }),
      ({ message }: Error) => ({ error: message }),
    );
    print({ probe, id, startMs, endMs: Date.now(), ...outcome });
  }, everyMs);
}

createServer((socket) => {
  // A connection that has already been reset has no address.
  if (socket.remoteAddress) print({ atMs: Date.now(), line: `caller ${socket.remoteAddress}` });
  socket
    .on('error', () => {})
    .resume()
    .end('partner\n');
}).listen(PARTNER.port, PARTNER.address);

createServer((socket) => {
  createInterface({ input: socket })
    .on('error', () => {})
    .once('line', (line) => {
      print({ atMs: Date.now(), line });
      socket.end();
    });
}).listen(REPORT_PORT, LAPTOP);
