import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { GSO_NONE, GSO_TCPV4 } from '../../../src/dataplane/core/batch.ts';
import { pendingOffload } from '../../../src/dataplane/core/unfinished-frame.ts';
import { checksum, ethernet, ipv4, viewOf } from '../../support/frames.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { damage, randomFrame } from '../../support/random-frames.ts';

const host = { mac: '02:00:00:00:00:01', ip: '10.0.0.1', ip6: 'fd00::1' };
const offloadOf = (frame: Buffer) => pendingOffload(viewOf(frame), 0, frame.length);

function unfinished(protocol: 6 | 17, length: number): Buffer {
  const payload = Buffer.alloc(length, 0x50);
  const pseudoHeader = Buffer.of(10, 0, 0, 1, 10, 0, 0, 1, 0, protocol, length >> 8, length);
  payload.writeUInt16BE(checksum(pseudoHeader) ^ 0xffff, protocol === 6 ? 16 : 6);
  return ethernet(
    host.mac,
    host.mac,
    0x0800,
    ipv4({ source: host.ip, destination: host.ip, protocol }, payload),
  );
}

t.test('finds partial checksums and TCP super-frames', async (t) => {
  const tcp = { checksumStart: 34, checksumOffset: 16, gsoType: GSO_NONE, gsoSize: 0 };
  t.same(offloadOf(unfinished(6, 1260)), tcp);
  t.same(offloadOf(unfinished(6, 1261)), { ...tcp, gsoType: GSO_TCPV4, gsoSize: 1240 });
  t.same(offloadOf(unfinished(17, 1400)), { ...tcp, checksumOffset: 6 });
  t.equal(offloadOf(unfinished(6, 100).fill(1, 50, 52)), undefined);
});

t.test('stays inside a damaged frame', async (t) => {
  const prng = new Prng(1);
  const frames = Array.from({ length: fuzzRuns(1000) }, (_, i) =>
    damage(prng, i % 2 ? unfinished(6, 20) : randomFrame(prng, host, [host]), 80, 0),
  );
  const beyond = frames.filter((frame) => {
    const offload = offloadOf(frame);
    return offload && offload.checksumStart + offload.checksumOffset + 2 > frame.length;
  });
  t.same(beyond, []);
});
