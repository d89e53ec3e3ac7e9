import t from 'tap';
import {
  EVENT,
  EVENT_KINDS,
  type ProxyBinding,
  type ProxyHandle,
} from '../../../../../src/dataplane/core/proxy-binding.ts';
import { withTrial } from '../../../../../src/dataplane/services/balance/backend-set.ts';
import type { ChosenBackend } from '../../../../../src/dataplane/services/model.ts';
import type { ProxyPolicy } from '../../../../../src/dataplane/services/proxy/core/proxy-driver.ts';
import { NativeProxyDriver } from '../../../../../src/dataplane/services/proxy/index.ts';

const BACKEND: ChosenBackend = { ticket: 0, address: '127.0.0.1', port: 80, connectMs: 1000 };

/** A driver with mock threads. It opens no socket. */
function createRig() {
  const registered = new Set<number>();
  const released: number[] = [];
  let event = { kind: 0, id: 0 };
  let chosen = BACKEND;
  let assigned = 0;
  const binding: Partial<ProxyBinding> = {
    proxyOpen: () => ({}) as ProxyHandle,
    proxySetBackend: (_, id) => registered.add(id),
    proxyRemoveBackend: (_, id) => registered.delete(id),
    proxyAssignBackends: (_, rows) => {
      assigned = rows[2] as number;
    },
    proxyReadEvents: (_, events) => {
      events[EVENT.kind] = event.kind;
      events[EVENT.backend] = event.id;
      return 1;
    },
  };
  const policy: Partial<ProxyPolicy> = {
    choose: () => chosen,
    released: (_, ticket) => released.push(ticket),
  };
  const driver = new NativeProxyDriver(policy as ProxyPolicy, { binding: binding as ProxyBinding });
  const deliver = (kind: number, id = 0) => {
    event = { kind, id };
    driver.deliverEvents();
  };
  /** @returns The backend id of a new flow; 0 if it got none. */
  const open = (changes: Partial<ChosenBackend> = {}) => {
    chosen = { ...BACKEND, ...changes };
    deliver(EVENT_KINDS.needsBackend);
    return assigned;
  };
  return { registered, released, open, end: (id: number) => deliver(EVENT_KINDS.released, id) };
}

t.test('alternating local and external clients do not use up backend ids', async (t) => {
  const { registered, open, end } = createRig();
  for (let i = 0; i < 100; i++) end(open({ asClient: i % 2 === 0 }));
  t.equal(registered.size, 1);
  t.equal(open(), 1);
});

t.test('a replaced registration stays until its last flow ends', async (t) => {
  const { registered, open, end } = createRig();
  t.strictSame([open(), open(), open({ asClient: true })], [1, 1, 2]);
  end(1);
  t.strictSame([...registered], [1, 2]);
  end(1);
  t.strictSame([...registered], [2]);
});

t.test('an invalid address does not use up a free id', async (t) => {
  const { open, end } = createRig();
  const first = open();
  open({ asClient: true });
  end(first);
  t.equal(open({ address: 'invalid' }), 0);
  t.equal(open(), first);
});

t.test('trial flows return their own tickets, and leave no extra registrations', async (t) => {
  const { registered, released, open, end } = createRig();
  const tickets = [0, 1, 2, 0].map((trial) => withTrial(BACKEND.ticket, trial));
  for (const id of tickets.map((ticket) => open({ ticket }))) end(id);
  t.strictSame(released, tickets);
  t.equal(registered.size, 1);
});
