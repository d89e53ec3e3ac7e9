// Checks that a path between two network namespaces carries bulk traffic intact. The senders wait for each burst to
// arrive before they send the next one. No queue overflows on a slow machine, so any loss is the path's fault.
import { randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, isIPv6, Socket } from 'node:net';
import type { Test } from 'tap';
import { boundPort } from '../../src/dataplane/io/index.ts';
import {
  inNetns,
  openTcpClientInNetns,
  openTcpListenerInNetns,
  openUdpInNetns,
} from '../../src/dataplane/io/netns.ts';
import { until } from './until.ts';

export interface Route {
  /** The names of the two namespaces. */
  readonly client: string;
  readonly server: string;
  /** The server's address. */
  readonly address: string;
}

const BURSTS = 32;
/** Several GSO batches, but fewer frames than a TAP device queues. */
const TCP_BURST_BYTES = 256 * 1024;
const UDP_BURST_DATAGRAMS = 32;
const DATAGRAM_BYTES = 1_000;
const SEGMENT_BYTES = 1_400;
const WAIT = { timeoutMs: 30_000, pollMs: 1 };

const netnsPath = (name: string): string => `/run/netns/${name}`;

/**
 * Sends 8 MiB in each direction. A path that loses GSO batches or full segments still carries TCP, but only by
 * retransmission. A few retransmissions are normal: TCP sends a loss probe whenever an acknowledgement is late.
 */
export async function checkTcp(t: Test, route: Route, streams = 1): Promise<void> {
  const names = [route.client, route.server];
  const before = names.map(readRetransmissions);
  await transferTcp(route, streams);
  const segments = Math.round((BURSTS * TCP_BURST_BYTES) / SEGMENT_BYTES);
  for (const [i, name] of names.entries()) {
    const count = readRetransmissions(name) - Number(before[i]);
    t.ok(
      count < segments / 20,
      `TCP ${i === 0 ? 'to' : 'from'} ${route.address}: ${count} of ${segments} segments retransmitted`,
    );
  }
}

/** Sends 8 MiB in each direction, and tolerates loss. @throws If the data stalls or arrives changed. */
export async function transferTcp(route: Route, streams = 1): Promise<void> {
  await Promise.all(
    Array.from({ length: streams }, () => runStream(route, TCP_BURST_BYTES / streams)),
  );
}

async function runStream({ client, server, address }: Route, burstBytes: number): Promise<void> {
  const fd = openTcpListenerInNetns(netnsPath(server), address, 0);
  const listener = createServer().listen({ fd });
  const near = new Socket({
    fd: openTcpClientInNetns(netnsPath(client), address),
    readable: true,
    writable: true,
  });
  let far: Socket | undefined;
  try {
    near.connect(boundPort(fd), address);
    const signal = AbortSignal.timeout(WAIT.timeoutMs);
    const [[accepted]] = await Promise.all([
      once(listener, 'connection', { signal }),
      once(near, 'connect'),
    ]);
    far = accepted as Socket;
    await sendBursts(near, far, burstBytes);
    await sendBursts(far, near, burstBytes);
  } finally {
    near.destroy();
    far?.destroy();
    listener.close();
  }
}

async function sendBursts(from: Socket, to: Socket, burstBytes: number): Promise<void> {
  const chunks: Buffer[] = [];
  to.on('data', (chunk: Buffer) => chunks.push(chunk));
  from.setNoDelay();
  for (let burst = 1; burst <= BURSTS; burst++) {
    const data = randomBytes(burstBytes);
    from.write(data);
    await until(`TCP burst ${burst} arrives`, WAIT, () => to.bytesRead >= burst * burstBytes);
    if (!Buffer.concat(chunks.splice(0)).equals(data))
      throw new Error(`TCP burst ${burst} is corrupt`);
  }
}

function readRetransmissions(netns: string): number {
  const text = inNetns(netnsPath(netns), () => readFileSync('/proc/thread-self/net/snmp', 'utf8'));
  const [names = [], values = []] = (text.match(/^Tcp:.*/gm) ?? []).map((line) => line.split(' '));
  return Number(values[names.indexOf('RetransSegs')]);
}

/** Sends 1,024 datagrams to an echo server. Each must return exactly once. */
export async function checkUdp(t: Test, { client, server, address }: Route): Promise<void> {
  const [type, any] = isIPv6(address) ? (['udp6', '::'] as const) : (['udp4', '0.0.0.0'] as const);
  const fd = openUdpInNetns(netnsPath(server), address, 0);
  const port = boundPort(fd);
  const far = createSocket(type).bind({ fd });
  const near = createSocket(type).bind({ fd: openUdpInNetns(netnsPath(client), any, 0) });
  const pending = new Set<string>();
  let unexpected = 0;
  far.on('message', (data, sender) => far.send(data, sender.port, sender.address));
  near.on('message', (data) => {
    if (!pending.delete(data.toString('hex'))) unexpected++;
  });
  const wait = { ...WAIT, explain: () => `${pending.size} datagrams are missing` };
  try {
    for (let burst = 1; burst <= BURSTS; burst++) {
      for (let i = 0; i < UDP_BURST_DATAGRAMS; i++) {
        const data = randomBytes(DATAGRAM_BYTES);
        pending.add(data.toString('hex'));
        near.send(data, port, address);
      }
      await until(`UDP burst ${burst} returns`, wait, () => pending.size === 0);
    }
  } finally {
    near.close();
    far.close();
  }
  t.equal(unexpected, 0, 'every UDP datagram returns exactly once');
}
