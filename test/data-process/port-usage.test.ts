import t from 'tap';
import { PortUsage } from '../../src/data-process/port-usage.js';
import { decodeGatewayMessage } from '../../src/features/routes/wire/messages.js';
import { fc } from '../support/properties.js';

const port = (serviceId: string, accepted: number, active = 0) => ({ serviceId, accepted, active });

/** The first `lost` messages do not arrive, and replies appear to come from `replier`. */
function connect(counters: ReturnType<typeof port>[], { lost = 0, replier = 'edge' } = {}) {
  const sent: Uint8Array[] = [];
  const leader: PortUsage = new PortUsage({
    readCounters: () => [],
    send: (_, bytes) => sent.push(bytes) > lost && edge.receive('leader', bytes),
  });
  const edge = new PortUsage({
    readCounters: () => counters,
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
  t.doesNotThrow(() => fc.assert(fc.property(fc.constantFrom(16, 17), fc.uint8Array(), receive)));
});
