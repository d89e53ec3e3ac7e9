import t from 'tap';
import { DEFAULT_BALANCE } from '../../../../src/dataplane/services/balance/config.ts';
import { endpointOf, macOfEndpoint, portOf } from '../../../support/overlay.ts';
import { type Behaviour, type BehaviourAt, VipLoad } from '../../../support/vip-load.ts';
import {
  ACK,
  FIN,
  frameOf,
  ofService,
  RST,
  readFrame,
  SYN,
  tcpPacket,
  toVip,
  VIP,
  VipBench,
  vipInputs,
} from '../../../support/vips.ts';

const M = macOfEndpoint;
const always =
  (behaviour: Behaviour): BehaviourAt =>
  () =>
    behaviour;
const healthy = always(5);
const between =
  (fromMs: number, toMs: number, behaviour: Behaviour): BehaviourAt =>
  (nowMs) =>
    nowMs >= fromMs && nowMs < toMs ? behaviour : 5;
/** A fraction of the connections, selected by port. */
const mixed =
  (every: number, behaviour: Behaviour): BehaviourAt =>
  (_nowMs, port) =>
    // Hashed, because consecutive ports follow the order of round robin.
    ((port * 2_654_435_761) >>> 8) % every === 0 ? behaviour : 5;
const all = (count: number, behaviour: BehaviourAt) =>
  Array.from({ length: count }, () => behaviour);

t.test('ejects a failing task within two seconds, and re-admits it', async (t) => {
  const FAILED_MS = 12_000;
  const RECOVERED_MS = 18_000;
  for (const [name, behaviour, count, rate] of [
    ['hangs', Infinity, 3, 50],
    ['hangs', Infinity, 6, 120],
    ['resets after the request', 'resets-request', 3, 50],
    ['resets after accepting', 'resets-accepted', 2, 50],
    ['responds after 400 ms', 400, 2, 100],
    ['responds after 900 ms', 900, 3, 50],
  ] as const) {
    const tasks = [between(FAILED_MS, RECOVERED_MS, behaviour), ...all(count - 1, healthy)];
    const load = new VipLoad(tasks, { rate }).run(FAILED_MS);
    t.equal(load.totals.vipEjections, 0, `${name}, one of ${count}: no ejection before`);
    load.run(RECOVERED_MS);
    const lastMs = (load.lastMs[0] as number) - FAILED_MS;
    t.ok(lastMs < 2000, `${name}, one of ${count}: last connection ${lastMs} ms after the failure`);
    const before = load.connections[0] as number;
    load.run(28_000);
    const share = ((load.connections[0] as number) - before) / ((rate * 10) / count);
    t.ok(
      share > 0.2 && share < 0.9,
      `${name}, one of ${count}: re-admitted, with ${share} of its share`,
    );
    t.equal(load.totals.vipEjections, 1, `${name}, one of ${count}: ejected once`);
  }
});

t.test('probes a failing task with single connections', async (t) => {
  const load = new VipLoad([between(1000, Infinity, Infinity), ...all(2, healthy)], { rate: 60 });
  load.run(11_000);
  const before = load.connections[0] as number;
  load.run(40_000);
  const tried = (load.connections[0] as number) - before;
  t.ok(tried >= 1 && tried <= 2, `${tried} in half a minute`);
  t.equal(load.totals.vipEjections, 1 + tried);
});

t.test('reports each change of ejected tasks once', async (t) => {
  const load = new VipLoad([between(0, 4000, Infinity), ...all(2, healthy)], { rate: 60 });
  const { vtep } = load.bench;
  t.equal(vtep.vips.changedOutliers(), undefined);
  load.run(3000);
  const passedOver = ['task10'];
  const service = { vni: 4097, serviceId: 's1', ejections: 1 };
  t.strictSame(vtep.vips.changedOutliers(), [{ ...service, passedOver }]);
  t.equal(vtep.vips.changedOutliers(), undefined);
  load.run(16_000);
  t.strictSame(vtep.vips.changedOutliers(), [{ ...service, passedOver: [] }]);
  load.bench.publish(vipInputs({ services: [] }));
  t.strictSame(vtep.vips.changedOutliers(), []);
  t.equal(vtep.vips.changedOutliers(), undefined);
});

t.test('ejects nothing if all tasks behave alike', async (t) => {
  for (const [name, behaviour] of [
    ['no responses, as from a log sink', always(Infinity)],
    ['the task sends first', always('greets')],
    ['the task closes without data', always('closes')],
    ['all are slow', always(700)],
    ['all are long polls', always(3000)],
    ['every fourth request is a long poll', mixed(4, 3000)],
    ['every fourth request gets no response', mixed(4, Infinity)],
    ['all hang from now on', between(12_000, Infinity, Infinity)],
    ['all are slow from now on', between(12_000, Infinity, 600)],
  ] as const)
    for (const count of [2, 5]) {
      const load = new VipLoad(all(count, behaviour), { rate: 40 }).run(18_000);
      t.equal(load.totals.vipEjections, 0, `${name}, ${count} tasks`);
      t.equal(load.totals.vipFailures, 0, `${name}, ${count} tasks`);
      const [fewest, most] = [Math.min(...load.connections), Math.max(...load.connections)];
      t.ok(most - fewest <= 1, `${name}: ${fewest} to ${most} each`);
    }
});

t.test('detects failures under low load, between packets', async (t) => {
  const tasks = [between(4000, Infinity, Infinity), healthy];
  const load = new VipLoad(tasks, { rate: 4, patienceMs: 20_000 }).run(12_000);
  t.equal(load.totals.vipEjections, 1);
  const lastMs = (load.lastMs[0] as number) - 4000;
  t.ok(lastMs < 4000, `last connection after ${lastMs} ms`);
});

t.test('a log sink and an API in one service', async (t) => {
  const isSink = (port: number) => port % 8 !== 0;
  const behaviour: BehaviourAt = (nowMs, port) => (nowMs >= 3000 && isSink(port) ? Infinity : 5);
  // Without statistics about usual response times.
  const balance = { outlier: { ...DEFAULT_BALANCE.outlier, slowFactor: 0 } };
  const load = new VipLoad(all(2, behaviour), { rate: 40, patienceMs: 60_000, balance });
  load.portOf = (port) => (load.bench.nowMs >= 3000 && isSink(port) ? 514 : 80);
  load.run(8000);
  t.equal(load.totals.vipEjections, 0);
  t.ok(load.totals.vipSilences > 30, `${load.totals.vipSilences} response timeouts`);
});

t.test('can be disabled', async (t) => {
  const outlier = { ...DEFAULT_BALANCE.outlier, failures: 0, slowFactor: 0 };
  const tasks = [always(Infinity), healthy, healthy];
  const load = new VipLoad(tasks, { rate: 60, balance: { outlier } }).run(8000);
  t.equal(load.totals.vipEjections, 0);
  t.ok(load.totals.vipSilences > 100, 'timeouts are still counted');
});

/** One connection to task 3, packet by packet. */
class Connection {
  readonly bench = new VipBench(
    vipInputs({
      ports: [portOf(1)],
      endpoints: [endpointOf('b', 3, ofService(3))],
    }),
  );

  #afterSyn = 0;

  up(flags: number, sequence: number, payload = ''): void {
    if (flags === SYN) this.#afterSyn = (sequence + 1) >>> 0;
    const ends = { from: '10.0.1.1', to: VIP, fromPort: 4000, toPort: 80 };
    const packet = tcpPacket({ ...ends, flags, sequence: sequence >>> 0, payload });
    const [sent] = this.bench.egress('port-1', toVip(1, packet));
    if (sent?.to !== '192.0.2.98') throw new Error(`sent to ${sent?.to}`);
  }

  down(flags: number, sequence: number, payload = ''): void {
    const ends = { from: '10.0.1.3', to: '10.0.1.1', fromPort: 80, toPort: 4000 };
    const acknowledgment = this.#afterSyn;
    const packet = tcpPacket({ ...ends, flags, sequence: sequence >>> 0, acknowledgment, payload });
    const [sent] = this.bench.ingress('192.0.2.98', frameOf(M(3), M(1), packet, VIP));
    if (sent === undefined || readFrame(sent.frame).from !== VIP) throw new Error('no answer');
  }

  /** Failures and response timeouts counted a second later. */
  get end(): { readonly failed: number; readonly timeouts: number } {
    this.bench.nowMs += 1000;
    this.bench.vtep.vips.tick();
    const { vipFailures, vipSilences } = this.bench.stats.totals;
    return { failed: vipFailures, timeouts: vipSilences };
  }
}

type Line = readonly ['up' | 'down', flags: number, sequence: number, payload?: string];

const timedOut = { failed: 0, timeouts: 1 };
const failed = { failed: 1, timeouts: 0 };
const nothing = { failed: 0, timeouts: 0 };

t.test('detects requests and responses from the TCP segments', async (t) => {
  const accepted: readonly Line[] = [
    ['up', SYN, 99],
    ['down', SYN | ACK, 499],
    ['up', ACK, 100],
  ];
  const request: Line = ['up', ACK, 100, 'abc'];
  const answer: Line = ['down', ACK, 500, 'xyz'];
  const cases: readonly [string, readonly Line[], { failed: number; timeouts: number }][] = [
    ['no request', [], nothing],
    ['a request', [request], timedOut],
    ['a response', [request, answer], nothing],
    ['two requests before the response', [request, ['up', ACK, 103, 'def'], answer], nothing],
    ['an ACK without data is no response', [request, ['down', ACK, 500]], timedOut],
    ['nor a request', [['up', ACK, 100]], nothing],
    ['a keep-alive probe with one byte is no request', [['up', ACK, 99, 'x']], nothing],
    [
      'nor are two probes',
      [
        ['up', ACK, 99],
        ['up', ACK, 99, 'x'],
      ],
      nothing,
    ],
    ['a keep-alive probe of the task is no response', [request, ['down', ACK, 499, 'x']], timedOut],
    ['the task sends first', [answer, request], nothing],
    ['retransmitted data is no response', [answer, request, answer], nothing],
    ['a request with FIN', [['up', FIN | ACK, 100, 'abc']], timedOut],
    ['the client half-closes and waits', [request, ['up', FIN | ACK, 103]], timedOut],
    ['the client resets', [request, ['up', RST, 103]], nothing],
    ['the task closes', [request, ['down', FIN | ACK, 500]], nothing],
    ['the task resets', [request, ['down', RST | ACK, 500]], failed],
    ['the task resets before the request', [['down', RST, 500]], failed],
    ['the task resets after its response', [request, answer, ['down', RST, 503]], nothing],
    [
      'the task resets after the client closed',
      [request, ['up', FIN | ACK, 103], ['down', RST, 500]],
      nothing,
    ],
    [
      'the task resets after the client did',
      [request, ['up', RST, 103], ['down', RST, 500]],
      nothing,
    ],
  ];
  for (const [name, lines, want] of cases) {
    const connection = new Connection();
    for (const [way, ...rest] of [...accepted, ...lines]) connection[way](...rest);
    t.strictSame(connection.end, want, name);
    t.strictSame(connection.end, want, `${name}: counted once`);
  }
  const early = new Connection();
  early.up(SYN, 99, 'early');
  early.down(SYN | ACK, 499);
  t.strictSame(early.end, nothing, 'data on a SYN is no request');
  early.up(ACK, 100, 'early');
  t.strictSame(early.end, timedOut, 'it counts when it is sent again');
  const refused = new Connection();
  refused.up(SYN, 99);
  refused.down(RST | ACK, 0);
  t.strictSame(refused.end, failed, 'refused');
  const round = new Connection();
  round.up(SYN, -2);
  round.down(SYN | ACK, -1);
  round.up(ACK, -1, 'abc');
  round.down(ACK, 0, 'xyz');
  t.strictSame(round.end, nothing, 'sequence numbers wrap around');
});

t.test('counts a late response as a timeout, and ignores removed flows', async (t) => {
  const connection = new Connection();
  connection.up(SYN, 99);
  connection.down(SYN | ACK, 499);
  connection.up(ACK, 100, 'abc');
  t.strictSame(connection.end, timedOut);
  connection.down(ACK, 500, 'xyz');
  connection.down(RST, 503);
  t.strictSame(connection.end, timedOut);

  const gone = new Connection();
  gone.up(SYN, 99);
  gone.down(SYN | ACK, 499);
  gone.up(ACK, 100, 'abc');
  gone.bench.publish(vipInputs({ ports: [portOf(1)], endpoints: [], services: [] }));
  t.strictSame(gone.end, nothing);
});
