import t from 'tap';
import {
  decodeAnswer,
  decodeOverlayProbe,
  decodePortProbe,
  decodeSegment,
  encodeOverlayProbe,
  encodePortProbe,
  encodeProbe,
  OVERLAY_PROBES,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
} from '../../../src/dataplane/inspect/index.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

const options = { seed: 1, numRuns: fuzzRuns(300) };
const from = { mac: '02:00:00:00:00:01', address: '10.0.0.1' };
const to = { mac: '02:00:00:00:00:02', address: '200.0.0.2' };
const datagram = (run: number, sender: number) =>
  Buffer.concat([Buffer.from('000112b500000000', 'hex'), encodePortProbe(run, sender)]);
/** With sequence number 61000 to [fd00::2]:80, inside VXLAN over IPv4. */
const TUNNELLED_SYN = Buffer.from(
  [
    '4500006e0000000040110000c0000201c0000202f00012b5005a0000080000000010010002000000000202000000000186dd',
    '6000000000140640fd000000000000000000000000000001fd000000000000000000000000000002',
    '040000500000ee48000000005002ffff00000000',
  ].join(''),
  'hex',
);

t.test('probes keep their sender, belong to one run, and show damage', async (t) => {
  const inputs = [
    fc.nat(0xffff_fffe),
    fc.nat(255),
    fc.constantFrom(...OVERLAY_PROBES),
    fc.integer({ min: 576, max: 65_520 }),
  ] as const;
  const property = fc.property(...inputs, (run, sender, kind, mtuBytes) => {
    const frame = encodeOverlayProbe({ run, sender, kind, from, to, mtuBytes });
    const read = decodeOverlayProbe(frame, run);
    // The frame is changed, as by a card that has not finished the checksum.
    frame[0] = 0;
    return [
      read?.sender === sender && read.kind === kind && read.isIntact,
      decodeOverlayProbe(frame, run)?.isIntact === (kind === 'small' || kind === 'full'),
      decodeOverlayProbe(frame, run + 1) === undefined,
      decodePortProbe(PROTOCOL_UDP, datagram(run, sender), run)?.sender === sender,
      decodePortProbe(PROTOCOL_UDP, datagram(run, sender), run + 1) === undefined,
    ].every(Boolean);
  });
  await t.resolves(fc.assert(property, options));
});

t.test('a segment is recognized by its sequence number and tunnel', async (t) => {
  t.strictSame(decodeSegment(TUNNELLED_SYN, 61_000, 4789), { kind: 'request', server: 'fd00::2' });
  t.equal(decodeSegment(TUNNELLED_SYN, 61_001, 4789), undefined);
  t.equal(decodeSegment(TUNNELLED_SYN, 61_000, 4790), undefined);
  t.equal(decodeSegment(TUNNELLED_SYN, 61_000), undefined);
});

t.test("another host's address probe claims nothing", async (t) => {
  t.equal(decodeAnswer(encodeProbe(2, from.address))?.address, '0.0.0.0');
});

t.test('damaged and truncated packets never throw', async (t) => {
  const samples = fc.constantFrom(
    TUNNELLED_SYN,
    datagram(7, 1),
    Buffer.from(encodeProbe(1, from.address)),
    encodeOverlayProbe({ run: 7, sender: 0, kind: 'small', from, to, mtuBytes: 1450 }),
  );
  const property = fc.property(
    samples,
    fc.array(fc.tuple(fc.nat(127), fc.nat(255))),
    (sample, changes) => {
      const damaged = Buffer.from(sample);
      for (const [at, byte] of changes) damaged[at] = byte;
      for (let length = 0; length <= damaged.length; length++) {
        const bytes = damaged.subarray(0, length);
        for (const vxlanPort of [undefined, 4789]) decodeSegment(bytes, 61_000, vxlanPort);
        for (const protocol of [PROTOCOL_TCP, PROTOCOL_UDP]) decodePortProbe(protocol, bytes, 7);
        decodeOverlayProbe(bytes, 7);
        decodeAnswer(bytes);
      }
    },
  );
  await t.resolves(fc.assert(property, options));
});
