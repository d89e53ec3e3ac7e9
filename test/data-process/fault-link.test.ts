import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t, { type Test } from 'tap';
import { FaultEffects } from '../../src/data-process/fault-effects.ts';
import { FaultLink } from '../../src/data-process/fault-link.ts';
import type { NamespaceFaults } from '../../src/dataplane/names/index.ts';
import { FAULT_SOCKET } from '../../src/model/fault-names.ts';
import type { SubscribedFault, SubscribeRequest } from '../../src/model/fault-subscription.ts';
import { scratch } from '../e2e/support/lab.ts';
import { until } from '../support/until.ts';

const fault = (id: string, allowed?: 'none' | 'direct'): SubscribedFault => ({
  id,
  isActive: true,
  affectsPaths: true,
  ...(allowed && { restriction: { allowed, peers: ['b'] } }),
});

async function subscribe(t: Test, faults = [fault('f', 'none')], allowed = 'b,none') {
  const resolvers = { faults: new Map() as ReadonlyMap<string, NamespaceFaults> };
  const dataDir = scratch(t);
  const state = { allowed: '', drops: 0, counted: 0, forgotten: 0 };
  const forgetFault = () => void state.forgotten++;
  const link = new FaultLink(
    dataDir,
    {
      forgetFault,
      applied: async () => {},
      async ask() {
        const drops = new Map([['b', state.drops]]);
        state.drops = 0;
        return drops as never;
      },
      commandPaths(command) {
        if (command.kind === 'restrict') state.allowed = [...command.allowed].join();
      },
    },
    { forgetFault },
    { setFaults: (faults) => void Object.assign(resolvers, { faults }) },
  );
  t.equal(await link.sync(), false, 'no injector');
  const server = createServer((socket) =>
    createInterface(socket)
      .on('error', () => {})
      .on('line', (line) => {
        state.counted += new Map((JSON.parse(line) as SubscribeRequest).dropped).get('f') ?? 0;
        socket.write(`${JSON.stringify({ faults })}\n{"isAnswer":true}\n`);
      }),
  ).listen(join(dataDir, FAULT_SOCKET));
  t.teardown(() => {
    link.close();
    server.close();
  });
  const [[socket], isSynced] = await Promise.all([once(server, 'connection'), link.sync()]);
  t.same([isSynced, state.allowed], [true, allowed]);
  return { link, state, resolvers, socket: socket as Socket };
}

t.test(
  'DNS faults reach their namespaces, are counted once, and end with the injector',
  async (t) => {
    const dns = { effect: { kind: 'dns-timeout' }, namespaces: ['one', 'two'] } as const;
    const waiting = { ...fault('g'), isActive: false, dns: { ...dns, namespaces: ['three'] } };
    const { link, state, resolvers, socket } = await subscribe(
      t,
      [{ ...fault('f'), dns }, waiting],
      '',
    );
    t.same([...resolvers.faults.keys()], ['one', 'two']);
    for (const { count } of resolvers.faults.values()) count('f');
    await link.sync();
    await link.sync();
    t.equal(state.counted, 2);
    socket.destroy();
    await until('the fault ends', 10_000, () => resolvers.faults.size === 0);
  },
);

t.test('drops are reported once, and the faults of a dead injector end', async (t) => {
  const { link, state, socket } = await subscribe(t);
  state.drops = 7;
  await link.sync();
  await link.sync();
  t.equal(state.counted, 7);
  socket.destroy();
  await until(() => state.allowed === '');
  t.ok(state.forgotten >= 2, 'VIPs and published ports readmit their backends');
});

t.test('the faults of a hung injector end, and return with it', async (t) => {
  const { link, state, socket } = await subscribe(t);
  socket.pause();
  t.same([await link.sync(), state.allowed], [false, '']);
  socket.resume();
  await until(() => state.allowed === 'b,none');
});

t.test('overlapping and consecutive faults share one checkpoint', async (t) => {
  const effects = new FaultEffects();
  const at = (nowMs: number, faults?: SubscribedFault[]) => {
    effects.step(faults ? { kind: 'faults', faults } : { kind: 'timeout' }, nowMs);
    return effects
      .takeReady()
      .map((effect) => {
        if (effect.kind === 'restrict') return `allow ${effect.allowed.get('b') ?? 'all'}`;
        return effect.kind === 'forget-fault' ? `forget ${effect.sinceMs}` : effect.kind;
      })
      .join(', ');
  };
  const [cut, slow] = [fault('cut', 'none'), fault('slow', 'direct')];
  t.equal(at(0, [{ ...cut, isActive: false }]), '');
  t.equal(at(1, [cut, slow]), 'checkpoint, allow none');
  t.equal(at(2, [{ ...cut, isActive: false }, slow]), 'allow direct, roll-back, forget 1');
  t.equal(at(3, []), 'allow all, roll-back, forget 1');
  t.equal(at(4, [fault('link')]), '');
  t.equal(effects.nextDeadlineMs(), undefined, 'no recovery during the next fault');
  t.same([at(5, []), at(2000), at(5000)], Array(3).fill('roll-back, forget 1'));
  t.equal(effects.nextDeadlineMs(), undefined);
  t.equal(at(6000, [{ ...fault('services'), affectsPaths: false }]), '');
  t.equal(at(7000, []), 'forget 6000');
});
