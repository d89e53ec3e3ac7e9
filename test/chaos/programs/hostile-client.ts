/**
 * Hostile clients of `npm run chaos -- hostile`: `hostile-client.js '{"mode": "hold", "host": "10.0.0.1", …}'` runs for
 * `seconds` and prints its counters as JSON.
 */
import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { connect, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';

interface Target {
  readonly host: string;
  readonly port: number;
}

/** Opens `count` connections, writes `data` `repeat` times on each, and never reads. */
interface Hold extends Target {
  readonly mode: 'hold';
  readonly count: number;
  readonly data?: string;
  readonly repeat?: number;
  readonly halfClose?: boolean;
}

/** Opens and resets connections as fast as possible. */
interface Churn extends Target {
  readonly mode: 'churn';
  readonly concurrency: number;
}

/** Sends datagrams: random bytes, a fixed payload (`hex`) or `bytes` of one value. */
interface Datagrams extends Target {
  readonly mode: 'datagrams';
  readonly perSecond: number;
  readonly bytes?: number;
  readonly sockets?: number;
  readonly isRandom?: boolean;
  readonly hex?: string;
}

/** Sends small DNS queries with large responses. */
interface Queries extends Target {
  readonly mode: 'queries';
  readonly perSecond: number;
  readonly name: string;
}

export interface InnerAddress {
  readonly address: string;
  readonly mac: string;
}

/** Sends VXLAN datagrams with forged responses from `sources` to all ephemeral ports of `to`. */
interface Forge extends Target {
  readonly mode: 'forge';
  readonly perSecond: number;
  readonly vni: number;
  readonly sources: readonly (InnerAddress & { readonly port: number })[];
  readonly to: InnerAddress;
}

/** Sends forged responses from port `from` of each own address to all ephemeral ports of `hosts`. */
interface Spray {
  readonly mode: 'spray';
  readonly perSecond: number;
  readonly hosts: readonly string[];
  readonly from: number;
}

export type HostileOptions = (Hold | Churn | Datagrams | Queries | Forge | Spray) & {
  readonly seconds: number;
};

export type HostileResult = Readonly<Record<string, number>>;

const options = JSON.parse(process.argv[2] ?? '{}') as HostileOptions;
const endMs = performance.now() + options.seconds * 1_000;
const isOver = () => performance.now() >= endMs;
const TICK_MS = 5;

/** Default range of ephemeral ports on Linux. */
const EPHEMERAL_PORTS = { first: 32_768, count: 28_232 };
const ephemeralPort = (number: number) => EPHEMERAL_PORTS.first + (number % EPHEMERAL_PORTS.count);

/** Calls `act` at a fixed rate until the end. @returns Number of calls. */
async function repeatAt(perSecond: number, act: (number: number) => void): Promise<number> {
  const startMs = performance.now();
  let done = 0;
  while (!isOver()) {
    const due = ((performance.now() - startMs) * perSecond) / 1_000;
    for (; done < due; done += 1) act(done);
    await delay(TICK_MS);
  }
  return done;
}

async function hold({ host, port, count, data = '', repeat = 1, halfClose = false }: Hold) {
  const payload = data.repeat(repeat);
  const sockets: Socket[] = [];
  let opened = 0;
  let lost = 0;
  await repeatAt(count / options.seconds, () => {
    const socket = connect({ host, port, noDelay: true });
    socket.pause();
    socket.on('error', () => undefined);
    socket.on('connect', () => {
      opened += 1;
      if (payload !== '') socket.write(payload);
      if (halfClose) socket.end();
    });
    socket.on('close', () => {
      lost += 1;
    });
    sockets.push(socket);
  });
  const held = sockets.filter(({ destroyed }) => !destroyed).length;
  for (const socket of sockets) socket.resetAndDestroy();
  return { opened, lost, held };
}

async function churn({ host, port, concurrency }: Churn) {
  let opened = 0;
  let failed = 0;
  const connectOnce = () =>
    new Promise<void>((resolve) => {
      const socket = connect({ host, port, noDelay: true });
      socket.on('error', () => {
        failed += 1;
      });
      socket.on('connect', () => {
        opened += 1;
        socket.resetAndDestroy();
      });
      socket.on('close', () => resolve());
    });
  const worker = async () => {
    while (!isOver()) await connectOnce();
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
  return { opened, failed };
}

/** UDP sockets that count their responses. */
function udpSockets(count: number) {
  const received = { answers: 0, answerBytes: 0 };
  const sockets = Array.from({ length: count }, () => createSocket('udp4'));
  for (const socket of sockets) {
    socket.on('error', () => undefined);
    socket.on('message', ({ length }) => {
      received.answers += 1;
      received.answerBytes += length;
    });
  }
  const socketAt = (number: number) => sockets[number % count] as UdpSocket;
  const close = () => {
    for (const socket of sockets) socket.close();
  };
  return { socketAt, received, close };
}

async function datagrams(wanted: Datagrams) {
  const { host, port, bytes = 0, perSecond, sockets: count = 1, isRandom = false, hex } = wanted;
  const { socketAt, received, close } = udpSockets(count);
  let sentBytes = 0;
  let random = 1;
  const sent = await repeatAt(perSecond, (number) => {
    const payload = hex === undefined ? Buffer.alloc(bytes, number) : Buffer.from(hex, 'hex');
    if (isRandom)
      for (let at = 0; at < bytes; at += 1) {
        random = (Math.imul(random, 1_664_525) + 1_013_904_223) >>> 0;
        payload[at] = random >>> 24;
      }
    sentBytes += payload.length;
    socketAt(number).send(payload, port, host);
  });
  close();
  return { sent, sentBytes, ...received };
}

async function queries({ host, port, perSecond, name }: Queries) {
  const labels = name.split('.').map((label) => Buffer.from(label));
  const query = Buffer.concat([
    Buffer.from([0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]),
    ...labels.flatMap((label) => [Buffer.from([label.length]), label]),
    // Root label, type ANY, class IN.
    Buffer.from([0, 0, 255, 0, 1]),
  ]);
  const { socketAt, received, close } = udpSockets(1);
  const sent = await repeatAt(perSecond, () => socketAt(0).send(query, port, host));
  close();
  return { sent, sentBytes: sent * query.length, ...received };
}

const bytesOfMac = (mac: string) => mac.split(':').map((byte) => Number.parseInt(byte, 16));
const bytesOfAddress = (address: string) => address.split('.').map(Number);

/** A VXLAN datagram that contains a UDP datagram without checksum. */
function forgedFrame(
  vni: number,
  from: InnerAddress & { readonly port: number },
  to: InnerAddress & { readonly port: number },
  payload: Buffer,
): Buffer {
  const udp = Buffer.alloc(8);
  udp.writeUInt16BE(from.port, 0);
  udp.writeUInt16BE(to.port, 2);
  udp.writeUInt16BE(8 + payload.length, 4);
  const ip = Buffer.alloc(20);
  ip.set([0x45, 0, 0, 28 + payload.length, 0, 0, 0, 0, 64, 17]);
  ip.set([...bytesOfAddress(from.address), ...bytesOfAddress(to.address)], 12);
  let sum = 0;
  for (let at = 0; at < 20; at += 2) sum += ip.readUInt16BE(at);
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16);
  ip.writeUInt16BE(~sum & 0xffff, 10);
  const vxlan = [8, 0, 0, 0, vni >>> 16, (vni >>> 8) & 255, vni & 255, 0];
  const ethernet = [...bytesOfMac(to.mac), ...bytesOfMac(from.mac), 8, 0];
  return Buffer.concat([Buffer.from([...vxlan, ...ethernet]), ip, udp, payload]);
}

async function forge({ host, port, vni, sources, to, perSecond }: Forge) {
  const { socketAt, close } = udpSockets(1);
  const payload = Buffer.from('forged');
  const sent = await repeatAt(perSecond, (number) => {
    const source = sources[number % sources.length];
    if (source === undefined) return;
    const target = { ...to, port: ephemeralPort(Math.floor(number / sources.length)) };
    socketAt(0).send(forgedFrame(vni, source, target, payload), port, host);
  });
  close();
  return { sent };
}

async function spray({ hosts, from, perSecond }: Spray) {
  const addresses = Object.values(networkInterfaces())
    .flatMap((all) => all ?? [])
    .filter(({ internal, family }) => !internal && family === 'IPv4');
  const { socketAt, close } = udpSockets(addresses.length);
  for (const [i, { address }] of addresses.entries()) socketAt(i).bind(from, address);
  const pairs = addresses.flatMap((_, i) => hosts.map((host) => ({ socket: socketAt(i), host })));
  const sent = await repeatAt(perSecond, (number) => {
    const pair = pairs[number % pairs.length];
    pair?.socket.send('forged', ephemeralPort(Math.floor(number / pairs.length)), pair.host);
  });
  close();
  return { sent, sources: addresses.length };
}

function run(): Promise<HostileResult> {
  switch (options.mode) {
    case 'hold':
      return hold(options);
    case 'churn':
      return churn(options);
    case 'datagrams':
      return datagrams(options);
    case 'queries':
      return queries(options);
    case 'forge':
      return forge(options);
    case 'spray':
      return spray(options);
  }
}

process.stdout.write(`${JSON.stringify(await run())}\n`);
process.exit(0);
