import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { fstatSync } from 'node:fs';
import t from 'tap';
import { loadNative } from '../../../src/dataplane/io/native-binding.ts';
import { openPacketIo } from '../../../src/dataplane/io/open.ts';
import { openVxlanSocket } from '../../../src/dataplane/io/portable-sys.ts';
import { STATS_FIELDS } from '../../../src/dataplane/io/stats.ts';
import { SwarmError } from '../../../src/model/swarm-error.ts';

const poll = () => false;
const config = { udpPort: 0, receiveBufferBytes: 65_536, busyPollMicros: 0, sourcePorts: 2 };

t.test('auto selects the native driver if available, and gives a reason', async (t) => {
  const { io, reason, wakeFd } = openPacketIo('auto', config, { poll });
  t.teardown(() => io.stop());
  const hasNative = loadNative() !== undefined;
  t.equal(io.kind, hasNative ? 'native' : 'portable');
  t.equal(wakeFd !== undefined, hasNative);
  t.match(reason, /native packet driver/);
});

t.test('opens the configured driver', async (t) => {
  const { io, wakeFd } = openPacketIo('portable', config, { poll });
  t.equal(io.kind, 'portable');
  t.equal(wakeFd, undefined);
  await io.stop();
});

t.test('reports a port in use as SWARM_PORT_TAKEN', async (t) => {
  const holder = createSocket('udp4').bind(0, '0.0.0.0');
  await once(holder, 'listening');
  t.teardown(() => holder.close());
  const udpPort = holder.address().port;
  for (const kind of ['portable', 'auto'] as const) {
    try {
      const { io } = openPacketIo(kind, { ...config, udpPort }, { poll });
      await io.stop();
      t.fail('no error');
    } catch (error) {
      t.ok(error instanceof SwarmError, kind);
      t.match(
        error,
        { detail: { code: 'SWARM_PORT_TAKEN', port: udpPort, protocol: 'udp' } },
        kind,
      );
    }
  }
});

t.test('counts in the given array', async (t) => {
  const stats = new Float64Array(new SharedArrayBuffer(STATS_FIELDS.length * 8));
  const { io } = openPacketIo('portable', config, { poll, stats });
  t.teardown(() => io.stop());
  t.equal(io.stats().datagramsSent, 0);
  stats[STATS_FIELDS.indexOf('datagramsSent')] = 5;
  t.equal(io.stats().datagramsSent, 5);
});

t.test('adopts bound sockets, and closes them', async (t) => {
  for (const kind of ['portable', 'auto'] as const) {
    const fd = openVxlanSocket('ipv4', 0, 4096, '127.0.0.1')!;
    const { io } = openPacketIo(kind, { ...config, receiverFds: [fd, undefined] }, { poll });
    t.equal(io.receiverFds[0], fd, kind);
    await io.stop();
    t.throws(() => fstatSync(fd), { code: 'EBADF' }, kind);
  }
});
