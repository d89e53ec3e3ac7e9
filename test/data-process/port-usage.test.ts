import t from 'tap';
import { PortUsage, type PortUsageOptions } from '../../src/data-process/port-usage.ts';
import { decodeGatewayMessage } from '../../src/data-process/routes/wire/messages.ts';
import { EXPECTED_MS } from '../../src/model/outcomes.ts';
import { fc } from '../support/properties.ts';

const port = (serviceId: string, accepted: number, active = 0) => ({ serviceId, accepted, active });

/** The first `lost` messages do not arrive, and replies appear to come from `replier`. */
function connect(
  counters: ReturnType<typeof port>[],
  { lost = 0, replier = 'edge' } = {},
  more: Partial<PortUsageOptions> = {},
) {
  const sent: Uint8Array[] = [];
  const leader: PortUsage = new PortUsage({
    readCounters: () => [],
    listDialed: async () => [],
    send: (_, bytes) => sent.push(bytes) > lost && edge.receive('leader', bytes),
  });
  const edge = new PortUsage({
    readCounters: () => counters,
    listDialed: async () => [],
    ...more,
    send: (_, bytes) => sent.push(bytes) > lost && leader.receive(replier, bytes),
  });
  return { ask: () => leader.ask('edge'), edge, sent };
}

t.test('a node names the services with past or open flows, despite packet loss', async (t) => {
  const counters = [
    port('unused-1', 0),
    port('closed-1', 3),
    port('closed-1', 1),
    port('opened-1', 0, 1),
  ];
  const { ask, sent } = connect(counters, { lost: 2 });
  t.strictSame(await ask(), ['closed', 'opened']);
  t.strictSame(sent.filter(decodeGatewayMessage), [], 'route gateways ignore the messages');
  t.strictSame(await connect([]).ask(), []);
});

t.test('clients of VIPs count, and so does every service while they are unknown', async (t) => {
  const ask = (more: Partial<PortUsageOptions>) => connect([], {}, more).ask();
  t.strictSame(await ask({ listDialed: async () => ['dialed-1'] }), ['dialed']);
  t.strictSame(await ask({ listDialed: () => Promise.reject(new Error('closed')) }), ['']);
  t.strictSame(await ask({ tookOverAtMs: performance.now() }), ['']);
  t.strictSame(await ask({ tookOverAtMs: performance.now() - EXPECTED_MS }), []);
});

t.test('queries do not queue up behind a packet thread that hangs', async (t) => {
  let reads = 0;
  const { ask } = connect([], {}, { listDialed: () => new Promise(() => reads++) });
  t.equal(await ask(), undefined);
  t.equal(reads, 1);
});

t.test('too many services count as all', async (t) => {
  const many = Array.from({ length: 129 }, (_, i) => port(`${i}`.padEnd(25, 'x'), 1));
  t.strictSame(await connect(many).ask(), ['']);
  const { ask, sent } = connect(many.slice(1));
  t.equal((await ask())?.length, 128);
  t.ok(sent.every(({ length }) => length < 1000));
});

t.test("neither silence nor another node's reply counts as unused", async (t) => {
  const asked = [connect([], { lost: 3 }).ask(), connect([], { replier: 'other' }).ask()];
  t.strictSame(await Promise.all(asked), [undefined, undefined]);
});

t.test('malformed messages never throw', async (t) => {
  const { edge } = connect([]);
  const receive = (kind: number, rest: Uint8Array) =>
    edge.receive('x', Uint8Array.of(kind, ...rest));
  await t.resolves(fc.assert(fc.property(fc.constantFrom(16, 17), fc.uint8Array(), receive)));
});
