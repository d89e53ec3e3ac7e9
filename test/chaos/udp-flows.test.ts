import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import t, { type Test } from 'tap';
import { start } from '../e2e/support/process.ts';
import { compileLoad } from '../support/compile.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import type { DatagramReport } from './restart/clients.ts';

type Server = (number: number, reply: (slot: string) => void) => unknown;

/** Each of the six flows sends a datagram every 50 ms, 15 times or more. */
async function measure(t: Test, serve: Server): Promise<DatagramReport> {
  let received = 0;
  const socket = createSocket('udp4', (payload, { address, port }) => {
    received += 1;
    serve(Number(payload), (slot) => socket.send(`${payload} ${slot}`, port, address));
  });
  t.teardown(() => socket.close());
  await once(socket.bind(0, '127.0.0.1'), 'listening');
  const probe = start(t, [
    compileLoad('udp-flows'),
    '120',
    `${socket.address().port}`,
    '127.0.0.1',
  ]);
  await until('90 datagrams', { timeoutMs: 60_000 }, () => received >= 90);
  probe.child.kill('SIGTERM');
  const report = JSON.parse((await probe.finished).stdout);
  t.equal(report.datagrams, received);
  return report;
}

t.test(
  'the probe reports what happened to its datagrams',
  { skip: skipUnless('cc') },
  async (t) => {
    const lossy = await measure(t, (n, reply) => [2, 3, 4, 7].includes(n) || reply('a'));
    t.hasStrict(lossy, { lostDatagrams: 24, lossMs: 150, moves: 0 });

    const moved = await measure(t, (n, reply) => reply(n < 5 ? 'a' : 'b'));
    t.hasStrict(moved, { lostDatagrams: 0, lossMs: 0, moves: 6 });

    const late = await measure(t, (_, reply) => setTimeout(reply, 310, 'a'));
    t.equal(late.lostDatagrams, 0);
    t.ok(late.gapMs >= 300, 'a delay is a gap', late);

    const cut = await measure(t, (n, reply) => n < 5 && reply('a'));
    t.equal(cut.lostDatagrams, cut.datagrams - 30);
    t.ok(cut.gapMs >= 5000, 'a flow that never recovers has a gap until the end', cut);
  },
);
