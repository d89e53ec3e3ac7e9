import { deepStrictEqual as same } from 'node:assert';
import t from 'tap';
import { CONSTANTS, encode, NEW_FLOWS_MAX } from '../../../../src/dataplane/kernel/wire/layout.ts';
import { RESPONSE_TIMEOUT_MS } from '../../../../src/dataplane/services/balance/config.ts';
import { FlowAccounting } from '../../../../src/dataplane/services/kernel/core/flow-accounting.ts';
import type { ServiceTables } from '../../../../src/dataplane/services/kernel/core/service-tables.ts';
import type { FrontendId } from '../../../../src/dataplane/services/offload.ts';

const { EVENT_OPENED, EVENT_ACCEPTED, EVENT_ESTABLISHED, EVENT_REQUEST } = CONSTANTS;
const { EVENT_RESPONSE, EVENT_CLOSED } = CONSTANTS;
/** Beyond 32 bits of nanoseconds. */
const START_MS = 10_000;
const TCP_443 = (6 << 16) | 443;

/** The ticket of a service's only backend is the service's number. */
function open() {
  const calls: unknown[][] = [];
  const record =
    (name: string) =>
    (...values: unknown[]) =>
      calls.push([name, ...values]);
  const get = (id: FrontendId) => ({
    backends: new Map([[1, { key: 'task' }]]),
    service: {
      ...id,
      balancer: {
        resume: () => id.number,
        connected: record('connected'),
        succeeded: record('succeeded'),
        timedOut: record('timedOut'),
        ended: record('ended'),
      },
      counters: { ended: record('counted') },
    },
  });
  const accounting = new FlowAccounting({ get, refresh() {} } as unknown as ServiceTables, 0);
  const send = (id: number, kind: number, afterMs = 0, number = 7) => {
    const event = encode('event', {
      id,
      kind,
      vni: 5,
      number,
      backend: 1,
      server_port: 443,
      protocol: 6,
      time: (START_MS + afterMs) * 1e6,
      bytes_up: 2 ** 33,
      bytes_down: 3,
    });
    accounting.handle(new Uint32Array(Uint8Array.from(event).buffer), 0);
  };
  const tick = (afterMs: number, mayHaveLost = false) =>
    accounting.tick(START_MS + afterMs, mayHaveLost);
  return { accounting, calls, send, tick };
}

t.test('a connection is reported alike wherever the ticks fall', async (t) => {
  const kinds = [EVENT_OPENED, EVENT_ACCEPTED, EVENT_ESTABLISHED, EVENT_REQUEST];
  for (const isAnswered of [true, false])
    for (let ticks = 0; ticks < 1 << 5; ticks++) {
      const { accounting, calls, send, tick } = open();
      const lateMs = 3 + RESPONSE_TIMEOUT_MS;
      for (const [i, kind] of (isAnswered ? [...kinds, EVENT_RESPONSE] : kinds).entries()) {
        send(1, kind, i);
        if ((ticks >> i) & 1) tick(i);
      }
      tick(lateMs - 1);
      same(accounting.isWaiting, !isAnswered);
      tick(lateMs);
      if (!isAnswered) send(1, EVENT_RESPONSE, lateMs);
      send(1, EVENT_CLOSED, lateMs);
      same(calls, [
        ['connected', 7, 1],
        isAnswered
          ? ['succeeded', 7, START_MS + 4, 1, TCP_443]
          : ['timedOut', 7, START_MS + lateMs, TCP_443],
        ['ended', 7],
        ['counted', 'closed', 2 ** 33, 3],
      ]);
      same([accounting.isEmpty, accounting.isWaiting], [true, false]);
    }
  t.pass('all placements');
});

t.test('a request does not time out after its flow has ended or events were lost', async (t) => {
  for (const isTicked of [false, true]) {
    const { calls, send, tick } = open();
    for (const id of [1, 2]) for (const kind of [EVENT_OPENED, EVENT_REQUEST]) send(id, kind);
    if (isTicked) tick(0);
    send(1, EVENT_CLOSED);
    tick(0, true);
    tick(2 * RESPONSE_TIMEOUT_MS);
    t.strictSame(calls, [['ended', 7]]);
  }
});

t.test('the oldest opening flows end when the LRU map must have replaced them', async (t) => {
  const { accounting, send, tick } = open();
  send(1, EVENT_OPENED);
  tick(0);
  send(1, EVENT_ESTABLISHED);
  for (let id = 2; id < NEW_FLOWS_MAX + 4; id++) send(id, EVENT_OPENED, 0, id % 2);
  tick(0);
  t.strictSame(
    [1, 2, 3, 4, 5].map((id) => accounting.get(id)?.ticket),
    [7, undefined, undefined, 0, 1],
  );
});

t.test('a connection is counted once, however far a sweep is ahead of its events', async (t) => {
  const kinds = [EVENT_OPENED, EVENT_ACCEPTED, EVENT_ESTABLISHED, EVENT_CLOSED];
  const flow = { id: 1, vni: 5, number: 7, backend: 1, state: CONSTANTS.FLOW_ESTABLISHED };
  for (const next of kinds) {
    const { accounting, calls, send, tick } = open();
    accounting.beginSweep();
    for (const kind of kinds) {
      if (kind === next) accounting.confirm(flow as never);
      send(1, kind);
    }
    tick(0);
    accounting.endSweep();
    t.strictSame(
      calls.map(([name]) => name),
      ['connected', 'ended', 'counted'],
    );
    t.ok(accounting.isEmpty);
  }
});
