import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { planClientRoutes } from '../../../src/data-process/routes/core/client-plan.ts';
import type { RouteGateway } from '../../../src/data-process/routes/core/rows.ts';
import {
  FAILBACK_MS,
  GatewaySelector,
  REST_INTERVAL_MS,
} from '../../../src/data-process/routes/core/selector.ts';
import {
  decodeGatewayMessage,
  encodeGatewayMessage,
  GATEWAY_STATES,
  type GatewayState,
} from '../../../src/data-process/routes/wire/messages.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';

const PREFIX = '192.168.1.0/24';

const routeOf = (preferences: Record<string, number>, prefix = PREFIX) => ({
  id: 1,
  prefix,
  gateways: Object.entries(preferences).map(([node, preference]) => ({
    node,
    preference,
    endpoint: { address: node, mac: '' },
  })),
});
const networkOf = (...routes: ReturnType<typeof routeOf>[]) => ({
  vni: 1,
  routes,
  hasClients: true,
});

/** Runs a selector on virtual time. A gateway whose state is `undefined` does not reply. */
function simulate(preferences: Record<string, number>, saved = {}, seed = 1) {
  const selector = new GatewaySelector('self', saved);
  const prng = new Prng(seed);
  const states: Record<string, GatewayState | undefined> = {};
  for (const node of Object.keys(preferences)) states[node] = 'ready';
  const replies: { atMs: number; node: string; state: GatewayState }[] = [];
  const networks = new Map([['net', networkOf(routeOf(preferences))]]);
  selector.step({ kind: 'networks', networks }, 0);
  const world = {
    selector,
    states,
    /** Changes the row of each gateway. */
    change(more: (node: string) => Partial<RouteGateway>): void {
      const route = routeOf(preferences);
      const gateways = route.gateways.map((one) => ({ ...one, ...more(one.node) }));
      const network = { ...networkOf(), routes: [{ ...route, gateways }] };
      selector.step({ kind: 'networks', networks: new Map([['net', network]]) }, world.nowMs);
    },
    nowMs: 0,
    queries: 0,
    loss: 0,
    isEnforcing: false,
    rttMs: (_node: string) => 10,
    /** @returns The gateways that were selected meanwhile, in order. */
    run(durationMs: number): (string | undefined)[] {
      const endMs = world.nowMs + durationMs;
      const history: (string | undefined)[] = [];
      for (;;) {
        const selected = selector.selected('net', PREFIX)?.node;
        if (history.length === 0 || history.at(-1) !== selected) history.push(selected);
        for (const { node } of selector.takeReady().queries) {
          const state = states[node];
          world.queries += 1;
          if (state && prng.nextFloat() >= world.loss)
            replies.push({ atMs: world.nowMs + world.rttMs(node), node, state });
        }
        const [reply] = replies.sort((a, b) => a.atMs - b.atMs);
        const nextMs = Math.min(reply?.atMs ?? endMs, selector.nextDeadlineMs() ?? endMs, endMs);
        world.nowMs = Math.max(world.nowMs, nextMs);
        if (nextMs === endMs) return history;
        if (reply?.atMs !== nextMs) selector.step({ kind: 'timeout' }, world.nowMs);
        else {
          replies.shift();
          const report = { isEnforcing: world.isEnforcing, states: new Map([[1, reply.state]]) };
          selector.step({ kind: 'report', node: reply.node, vni: 1, report }, world.nowMs);
        }
      }
    },
  };
  return world;
}

t.test('a lost gateway is replaced within 3 s, and a lossy one is kept', async (t) => {
  const histories = Array.from({ length: fuzzRuns(100) }, (_, seed) => {
    const prng = new Prng(seed);
    const world = simulate({ a: 0, b: 1 }, {}, seed);
    const rttMs = prng.nextBelow(240);
    Object.assign(world, { loss: 0.03, rttMs: () => rttMs });
    const before = world.run(60_000 + prng.nextBelow(1000));
    world.states['a'] = undefined;
    return `${before} then ${world.run(2600)}`;
  });
  t.strictSame(new Set(histories), new Set(['a then a,b']));
});

t.test('a growing queue or a stall of this process causes no failover', async (t) => {
  const world = simulate({ a: 0, b: 0 });
  world.rttMs = (node) => (node === 'a' ? Math.min(4000, world.nowMs / 10) : 10);
  t.strictSame(world.run(120_000), ['a']);
  world.nowMs += 30_000;
  world.rttMs = () => 10;
  t.strictSame(world.run(10_000), ['a']);
});

t.test('a stall of a shared uplink moves nothing, even if the standby returns first', async (t) => {
  const used = Array.from({ length: fuzzRuns(300) }, (_, seed) => {
    const prng = new Prng(seed);
    const world = simulate({ a: 0, b: seed % 2 });
    const rttMs = prng.nextBelow(240);
    world.rttMs = (node) => (node === 'a' ? rttMs + 5 : rttMs);
    world.run(10_000 + prng.nextBelow(5000));
    Object.assign(world.states, { a: undefined, b: undefined });
    const stallMs = prng.nextBelow(seed % 3 === 0 ? 20_000 : 3000);
    const history = world.run(stallMs);
    world.states['b'] = 'ready';
    if (stallMs > 2500) history.push(...world.run(prng.nextBelow(1500)));
    world.states['a'] = 'ready';
    return [...history, ...world.run(10_000)];
  });
  t.strictSame(new Set(used.flat()), new Set(['a', undefined]));
});

t.test('after gossip has lost both gateways, the former one gets a moment to return', async (t) => {
  for (const [lagMs, wanted] of [
    [2000, [undefined]],
    [6000, [undefined, 'b']],
  ] as const) {
    const world = simulate({ a: 0, b: 0 });
    world.run(10_000);
    world.change(() => ({ endpoint: undefined }));
    world.run(10_000);
    world.change((node) => (node === 'a' ? { endpoint: undefined } : {}));
    t.strictSame(world.run(lagMs), wanted);
    world.change(() => ({}));
    t.strictSame(world.run(10_000), [wanted[1] ?? 'a']);
  }
});

t.test('a standby that has just died, or has no route, does not take over', async (t) => {
  for (const states of [
    { a: 'drained', b: undefined },
    { a: undefined, b: 'no_route' },
  ]) {
    const world = simulate({ a: 0, b: 1 });
    world.run(10_500);
    Object.assign(world.states, states);
    t.strictSame(world.run(4000), ['a']);
  }
});

t.test('metered gateways are checked only while the route is used or unserved', async (t) => {
  const world = simulate({ a: 0, b: 1 });
  const use = () => world.selector.step({ kind: 'traffic', networkId: 'net' }, world.nowMs);
  world.change(() => ({ isMetered: true }));
  world.run(20_000);
  world.queries = 0;
  world.run(30 * REST_INTERVAL_MS);
  t.equal(world.queries, 60, 'one a day for each');
  world.states['a'] = undefined;
  use();
  t.strictSame(world.run(1600), ['a', 'b']);
  world.states['b'] = 'not_set_up';
  t.strictSame(world.run(600_000), ['b', undefined]);
  world.states['b'] = 'ready';
  t.strictSame(world.run(6000), [undefined, 'b']);
});

t.test('only a preferred gateway takes over again, after it has been stable', async (t) => {
  for (const [preference, wanted] of [
    [0, ['b']],
    [1, ['b', 'a']],
  ] as const) {
    const world = simulate({ a: 0, b: preference });
    for (let flap = 0; flap < 3; flap++) {
      world.states['a'] = undefined;
      world.run(10_000);
      world.states['a'] = 'ready';
      t.strictSame(world.run(FAILBACK_MS / 2), ['b']);
    }
    t.strictSame(world.run(FAILBACK_MS), wanted);
  }
});

t.test('the fitter gateway is used, and one without the address or rules never is', async (t) => {
  for (const [i, a] of GATEWAY_STATES.entries())
    for (const [k, b] of GATEWAY_STATES.entries()) {
      const world = simulate({ a: 0, b: 1 });
      Object.assign(world.states, { a, b });
      const isUsable = Math.min(i, k) < GATEWAY_STATES.indexOf('no_address');
      t.equal(world.run(1000).at(-1), isUsable ? (i <= k ? 'a' : 'b') : undefined, `${a}, ${b}`);
    }
});

t.test('the only gateway is checked rarely, and outlasts a short silence', async (t) => {
  const world = simulate({ a: 0 });
  world.run(60_000);
  t.equal(world.queries, 12);
  world.states['a'] = undefined;
  t.strictSame(world.run(5000), ['a']);
  t.strictSame(world.run(1000), ['a', undefined]);
  world.states['a'] = 'ready';
  t.strictSame(world.run(1100), [undefined, 'a']);
});

t.test('the first choice', async (t) => {
  t.strictSame(simulate({ a: 0, self: 0 }).run(9000), ['self'], 'the local one of equals');
  const world = simulate({ a: 0, b: 1 }, { [`net ${PREFIX}`]: 'b' });
  world.rttMs = (node) => (node === 'a' ? 1 : 200);
  t.strictSame(world.run(9000), ['b'], "the previous process's choice");
});

t.test('a restricted client uses only a gateway that enforces shoal.reach', async (t) => {
  const world = simulate({ a: 0 });
  world.run(1000);
  t.equal(world.selector.selected('net', PREFIX, true), undefined);
  world.isEnforcing = true;
  world.run(5000);
  t.equal(world.selector.selected('net', PREFIX, true)?.node, 'a');
});

t.test('the routes of a namespace on two networks', async (t) => {
  const plan = (...routes: ReturnType<typeof routeOf>[]) => {
    const networks = new Map(routes.map((route, index) => [`net${index}`, networkOf(route)]));
    const links = Array.from(networks.keys(), (networkId) => ({ networkId, address: '' }));
    const planned = planClientRoutes(links, networks, (networkId) => networkId);
    return planned.routes.map(({ destination, nextHop }) => `${destination} ${nextHop?.gateway}`);
  };
  t.strictSame(plan(routeOf({ a: 0 }), routeOf({ b: 0 })), [`${PREFIX} undefined`], 'conflict');
  t.strictSame(plan(routeOf({ a: 0, b: 1 }), routeOf({ b: 0, a: 1 })), [`${PREFIX} net0`]);
  t.strictSame(plan(routeOf({ a: 0 }, '0.0.0.0/0'), routeOf({ b: 0 }, '128.0.0.0/1')), [
    '128.0.0.0/1 net1',
    '0.0.0.0/1 net0',
  ]);
});

t.test('messages round-trip, and no bytes throw', async (t) => {
  const entries = fc.array(fc.tuple(fc.nat(), fc.constantFrom(...GATEWAY_STATES)), {
    maxLength: 64,
  });
  const property = fc.property(entries, fc.nat(), fc.uint8Array(), (all, vni, noise) => {
    const report = { isEnforcing: vni % 2 === 0, states: new Map(all) };
    const bytes = encodeGatewayMessage({ kind: 'report', vni, report });
    const cut = bytes.subarray(0, vni % bytes.length);
    decodeGatewayMessage(Buffer.concat([cut, noise]));
    const decoded = decodeGatewayMessage(Buffer.concat([bytes, noise]));
    return !decodeGatewayMessage(cut) && !!decoded && encodeGatewayMessage(decoded).equals(bytes);
  });
  await t.resolves(fc.assert(property, { numRuns: fuzzRuns(300) }));
});
