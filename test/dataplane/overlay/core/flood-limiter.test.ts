import t from 'tap';
import { FloodLimiter } from '../../../../src/dataplane/overlay/core/flood-limiter.ts';
import { ethernet, ipv4, ipv6 } from '../../../support/frames.ts';

const SOURCE = '02:42:0a:00:01:01';
const FRAGMENT_BYTES = 1400;

/** The frames of one multicast datagram. */
function framesOf(family: 4 | 6, bytes: number, id: number): Buffer[] {
  const count = Math.ceil(bytes / FRAGMENT_BYTES);
  return Array.from({ length: count }, (_, i) => {
    const payload = Buffer.alloc(Math.min(FRAGMENT_BYTES, bytes - i * FRAGMENT_BYTES));
    const more = Number(i < count - 1);
    if (family === 4) {
      const fragmentWord = (more << 13) | ((i * FRAGMENT_BYTES) / 8);
      const fields = { source: '10.0.1.1', destination: '239.1.2.3', protocol: 17, fragmentWord };
      const packet = ipv4(fields, payload);
      packet.writeUInt16BE(id & 0xffff, 4);
      return ethernet('01:00:5e:01:02:03', SOURCE, 0x0800, packet);
    }
    const header = Buffer.of(17, 0, 0, 0, 0, 0, 0, 0);
    header.writeUInt16BE(i * FRAGMENT_BYTES + more, 2);
    header.writeUInt32BE(id, 4);
    const fields = { source: 'fd00::1', destination: 'ff05::3', next: count > 1 ? 44 : 17 };
    const packet = ipv6(fields, count > 1 ? Buffer.concat([header, payload]) : payload);
    return ethernet('33:33:00:00:00:03', SOURCE, 0x86dd, packet);
  });
}

function limiterOf(mbit?: number) {
  const reports: string[] = [];
  const onFloodLimited = (vni: number, kind: string) => reports.push(`${vni} ${kind}`);
  const limits = { floodPerSecond: 10, floodBurst: 2, onFloodLimited };
  const limiter = new FloodLimiter(4097, limits, 0, mbit);
  const admit = (frame: Buffer, nowMs: number, port = 1, gsoSize = 0) => {
    const view = new DataView(frame.buffer, frame.byteOffset, frame.length);
    return limiter.admit(view, 0, frame.length, gsoSize, port, nowMs);
  };
  return { admit, reports };
}

for (const family of [4, 6] as const) {
  t.test(`IPv${family}: the default passes 100 datagrams a second of 60,000 bytes`, async (t) => {
    const { admit, reports } = limiterOf();
    let dropped = 0;
    for (let i = 0; i < 400; i++)
      for (const frame of framesOf(family, 60_000, i)) dropped += Number(!admit(frame, i * 10));
    t.strictSame([dropped, reports], [0, []]);
  });

  t.test(`IPv${family}: above the limit, whole datagrams pass at its rate`, async (t) => {
    for (const bytes of [1400, 5600, 60_000]) {
      const { admit } = limiterOf(8);
      let [passedBytes, torn] = [0, 0];
      // Two senders offer 4 MB/s for 3 s, with the same ids and their fragments interleaved.
      for (let id = 0, nowMs = 0; nowMs < 3000; id++, nowMs += bytes / 2000) {
        const frames = framesOf(family, bytes, id);
        const results = frames.map((frame) => [1, 2].map((port) => admit(frame, nowMs, port)));
        for (const sender of [0, 1]) {
          const passed = frames.filter((_, i) => results[i]?.[sender]);
          torn += Number(passed.length % frames.length !== 0);
          for (const { length } of passed) passedBytes += length;
        }
      }
      t.equal(torn, 0, `${bytes} bytes: no datagram passes in part`);
      t.ok(Math.abs(passedBytes - (3e6 + 256 * 1024)) < 130_000, `${passedBytes} bytes pass`);
    }
  });
}

t.test('a small frame, also as a segment, counts as 1,000 bytes', async (t) => {
  const passing = (frame: Buffer, gsoSize = 0) => {
    const { admit } = limiterOf(1);
    return Array.from({ length: 1000 }).filter(() => admit(frame, 0, 1, gsoSize)).length;
  };
  t.equal(passing(framesOf(4, 10, 0)[0] as Buffer), 262);
  t.equal(passing(framesOf(4, 966, 0)[0] as Buffer, 100), 26);
});

t.test('fragments without a first one are limited too', async (t) => {
  const { admit } = limiterOf(1);
  const later = framesOf(4, 2800, 7)[1] as Buffer;
  const passed = Array.from({ length: 1000 }).filter(() => admit(later, 0)).length;
  t.equal(passed, Math.floor((512 * 1024) / later.length));
});

t.test('a stream leaves room for other frames, and drops are reported once a minute', async (t) => {
  const { admit, reports } = limiterOf(1);
  const datagram = framesOf(4, 1400, 0)[0] as Buffer;
  const arp = ethernet('ff:ff:ff:ff:ff:ff', SOURCE, 0x0806, Buffer.alloc(28));
  const unicast = ethernet('02:42:0a:00:01:09', SOURCE, 0x0800, datagram.subarray(14));
  const thrice = (frame: Buffer, nowMs: number) => [1, 2, 3].map(() => admit(frame, nowMs));
  for (let i = 0; i < 1000; i++) admit(datagram, 0);
  t.strictSame(thrice(arp, 0), [true, true, false]);
  t.strictSame(thrice(unicast, 60_000), [true, true, false]);
  t.strictSame(reports, ['4097 datagrams'], 'unknown unicast is not reported');
  admit(arp, 60_000);
  t.strictSame(reports, ['4097 datagrams', '4097 frames']);
});
