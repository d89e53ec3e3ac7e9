import t from 'tap';
import { nativeUnavailableReason } from '../../../src/dataplane/io/native-binding.ts';
import { fc } from '../../support/properties.ts';
import { loadSegmentsAddon } from '../../support/segments-addon.ts';
import {
  ACK,
  CWR,
  FIN,
  type Frame,
  frames,
  l3Of,
  naiveSum,
  PSH,
  pseudoSum,
  superFrame,
  TCP,
  UDP,
  VNET_BYTES,
  VXLAN_BYTES,
} from '../../support/super-frames.ts';

const native = loadSegmentsAddon();
const skip = native === undefined ? nativeUnavailableReason() : false;
const runs = 150 * Number(process.env['FUZZ_FACTOR'] ?? 1);

interface Parsed {
  readonly ip: Buffer;
  readonly l4: Buffer;
  readonly payload: Buffer;
}

function parse(bytes: Uint8Array, frame: Frame): Parsed {
  const inner = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).subarray(l3Of(frame));
  const l4 = inner.subarray(frame.ipv6 ? 40 : 20);
  const header = frame.protocol === TCP ? (l4[12]! >> 4) * 4 : 8;
  return { ip: inner, l4, payload: l4.subarray(header) };
}

const fixedFlags = frames.filter((f) => f.protocol === TCP || f.payload.length / f.gsoSize < 64);

t.test('computes the checksum of RFC 1071 for all lengths and alignments', { skip }, async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 700 }), fc.nat(7), (bytes, shift) => {
      const moved = Buffer.alloc(bytes.length + shift);
      moved.set(bytes, shift);
      const memoryOrder = native!.checksum(moved.subarray(shift));
      const sum = ((memoryOrder & 0xff) << 8) | (memoryOrder >> 8);
      return sum % 0xffff === naiveSum(bytes) % 0xffff;
    }),
    { numRuns: runs * 4 },
  );
  const ones = native!.checksum(new Uint8Array(65_535).fill(0xff));
  t.equal(ones, 0x00ff, 'no carry is lost for the largest frame');
});

t.test('segments super-frames into valid packets', { skip }, async (t) => {
  await fc.assert(
    fc.property(fixedFlags, (frame) => {
      const datagrams = native!.segment(superFrame(frame), 0x12_3456);
      const expected = Math.max(1, Math.ceil(frame.payload.length / frame.gsoSize));
      if (datagrams.length !== expected) return false;
      return datagrams.every((datagram, i) => {
        if (Buffer.from(datagram.subarray(0, 8)).toString('hex') !== '0800000012345600')
          return false;
        const { ip, l4, payload } = parse(datagram.subarray(VXLAN_BYTES), frame);
        const last = i === datagrams.length - 1;
        const offset = i * frame.gsoSize;
        if (!payload.equals(frame.payload.subarray(offset, offset + frame.gsoSize))) return false;
        if (pseudoSum(ip, frame.ipv6, frame.protocol, l4.length) === 0) return false;
        const pseudo = pseudoSum(ip, frame.ipv6, frame.protocol, l4.length);
        if (naiveSum(l4, pseudo) !== 0xffff) return false;
        if (frame.ipv6) {
          if (ip.readUInt16BE(4) !== l4.length) return false;
        } else {
          if (naiveSum(ip.subarray(0, 20)) !== 0xffff) return false;
          if (ip.readUInt16BE(2) !== ip.length) return false;
          if (ip.readUInt16BE(4) !== ((frame.id + i) & 0xffff)) return false;
        }
        if (frame.protocol === UDP) return l4.readUInt16BE(4) === l4.length;
        const wanted = frame.flags & (last ? 0xff : ~(PSH | FIN)) & (i === 0 ? 0xff : ~CWR);
        return l4.readUInt32BE(4) === (frame.sequence + offset) >>> 0 && l4[13] === wanted;
      });
    }),
    { numRuns: runs },
  );
  t.pass('checked');
});

t.test('joins segments again, complete and in order', { skip }, async (t) => {
  await fc.assert(
    fc.property(fixedFlags, fc.boolean(), (frame, takesUdpSegments) => {
      const datagrams = native!.segment(superFrame(frame), 42);
      const writes = native!.coalesce(datagrams, takesUdpSegments);
      let at = 0;
      for (const written of writes) {
        const vnet = Buffer.from(written.subarray(0, VNET_BYTES));
        const { ip, l4, payload } = parse(written.subarray(VNET_BYTES), frame);
        if (!payload.equals(frame.payload.subarray(at, at + payload.length))) return false;
        if (frame.protocol === TCP && l4.readUInt32BE(4) !== (frame.sequence + at) >>> 0)
          return false;
        if (!frame.ipv6 && naiveSum(ip.subarray(0, 20)) !== 0xffff) return false;
        const pseudo = pseudoSum(ip, frame.ipv6, frame.protocol, l4.length);
        const field = l4.readUInt16BE(vnet.readUInt16LE(8));
        if ((vnet[0]! & 1) !== 0 && field !== pseudo) return false;
        if ((vnet[0]! & 1) === 0 && naiveSum(l4, pseudo) !== 0xffff) return false;
        if (vnet[1] !== 0 && payload.length <= vnet.readUInt16LE(4)) return false;
        at += payload.length;
      }
      if (at !== frame.payload.length) return false;
      // Not joined: flags that a super-frame cannot have, and UDP for ports without USO.
      const joinable =
        frame.protocol === UDP ? takesUdpSegments : (frame.flags & (FIN | CWR)) === 0;
      // One in 65,536 valid checksums equals the partial one; such a segment is not joined.
      const ambiguous = datagrams.some((datagram) => {
        const { ip, l4 } = parse(datagram.subarray(VXLAN_BYTES), frame);
        const pseudo = pseudoSum(ip, frame.ipv6, frame.protocol, l4.length);
        return l4.readUInt16BE(frame.protocol === TCP ? 16 : 6) === pseudo;
      });
      if (ambiguous) return true;
      const segments = Math.ceil(frame.payload.length / frame.gsoSize);
      return (
        !joinable || writes.length === Math.ceil(segments / (frame.protocol === TCP ? 128 : 64))
      );
    }),
    { numRuns: runs },
  );
  t.pass('checked');
});

const base: Frame = {
  ipv6: false,
  tagged: false,
  protocol: TCP,
  options: 12,
  flags: ACK,
  id: 1,
  sequence: 1000,
  gsoSize: 1000,
  payload: new Uint8Array(5000).map((_, i) => i & 0xff),
};

t.test('joins interleaved flows separately', { skip }, async (t) => {
  const flows = [1, 2, 3, 4].map((n) => {
    const frame = superFrame({ ...base, sequence: n * 100_000 });
    // Another source port; the partial checksum covers the pseudo-header only.
    frame.writeUInt16BE(30_000 + n, VNET_BYTES + 34);
    return native!.segment(frame, 42);
  });
  const mixed = [0, 1, 2, 3, 4].flatMap((i) => flows.map((flow) => flow[i]!));
  const writes = native!.coalesce(mixed);
  t.equal(writes.length, 4);
  t.ok(writes.every((w) => w[1] === 1 && w.length === VNET_BYTES + 14 + 20 + 32 + 5000));
});

t.test(
  'does not join a segment with a wrong checksum, so that the kernel drops it',
  { skip },
  async (t) => {
    const datagrams = native!.segment(superFrame(base), 42);
    const broken = Buffer.from(datagrams[2]!);
    broken[broken.length - 1]! ^= 1;
    datagrams[2] = broken;
    const writes = native!.coalesce(datagrams).map((w) => Buffer.from(w));
    const singles = writes.filter((w) => w[1] === 0);
    t.ok(
      singles.some(
        (w) => w[0] === 0 && w.subarray(VNET_BYTES).equals(broken.subarray(VXLAN_BYTES)),
      ),
    );
    t.equal(
      writes.reduce((sum, w) => sum + w.length - VNET_BYTES - 66, 0),
      5000,
      'nothing is lost',
    );
  },
);

t.test('a fragment does not overtake datagrams that are being joined', { skip }, async (t) => {
  const datagrams = native!.segment(superFrame({ ...base, protocol: UDP }), 42);
  const fragment = Buffer.from(datagrams[0]!);
  fragment.writeUInt16BE(0x2000, VXLAN_BYTES + 20);
  const writes = native!.coalesce([...datagrams, fragment]);
  t.ok(fragment.subarray(VXLAN_BYTES).equals(writes.at(-1)!.subarray(VNET_BYTES)));
});

t.test('gaps, retransmissions and pure ACKs end a super-frame', { skip }, async (t) => {
  const [a, b, c, d, e] = native!.segment(superFrame(base), 42) as [
    Uint8Array,
    Uint8Array,
    Uint8Array,
    Uint8Array,
    Uint8Array,
  ];
  const lengths = (datagrams: Uint8Array[]) =>
    native!.coalesce(datagrams).map((w) => w.length - VNET_BYTES - 66);
  t.strictSame(lengths([a, b, d, e]), [2000, 2000]);
  t.strictSame(lengths([a, b, b, c]), [2000, 2000]);
  const ack = native!.segment(superFrame({ ...base, payload: new Uint8Array(1) }), 42)[0]!;
  t.strictSame(lengths([a, b, c, ack]), [3000, 1]);
});

t.test('passes other and malformed frames unchanged', { skip }, async (t) => {
  await fc.assert(
    fc.property(
      fc.array(fc.uint8Array({ minLength: 9, maxLength: 200 }), { maxLength: 8 }),
      (many) => {
        const writes = native!.coalesce(many.map((bytes) => Buffer.from(bytes)));
        return writes.length === many.length;
      },
    ),
    { numRuns: runs },
  );
  t.pass('checked');
});

t.test('survives invalid virtio-net headers', { skip }, async (t) => {
  await fc.assert(
    fc.property(
      frames,
      fc.uint8Array({ minLength: 10, maxLength: 10 }),
      fc.nat(200),
      (frame, vnet, cut) => {
        const bytes = superFrame({ ...frame, payload: frame.payload.subarray(0, 3000) });
        bytes.set(vnet, 0);
        native!.segment(bytes.subarray(0, Math.max(VNET_BYTES, bytes.length - cut * 20)), 1);
        return true;
      },
    ),
    { numRuns: runs * 4 },
  );
  t.pass('checked');
});
