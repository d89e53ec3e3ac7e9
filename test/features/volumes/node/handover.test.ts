import t from 'tap';
import { Handover } from '../../../../src/features/volumes/node/handover.ts';

/** This replica has moved with its volume `data` from node `old` to node `new`. */
const MOVED = {
  nodeId: 'new',
  hostname: 'new-host',
  data: ['data'],
  claims: [
    { name: 'data', runtime: 'engine', generation: 2, former: [{ nodeId: 'old', id: 'x' }] },
  ],
};
const MARK = [
  'old',
  { name: 'data', runtime: 'engine' },
  { supersede: { id: 'x', generation: 2, hostname: 'new-host' } },
];

/** Returns a function that runs one pass with another replica's pin, and resolves to the requests of that pass. */
function openHandover() {
  const requests: unknown[] = [];
  const handover = new Handover(async (...request) => {
    requests.push(request);
    return { exists: true };
  });
  return async (states: Record<string, string>, otherPin?: { nodeId: string; data: string[] }) => {
    const store = {
      pins: () => [{ pins: [MOVED] }, ...(otherPin ? [{ pins: [otherPin] }] : [])],
      node: (id: string) => (id in states ? { state: states[id] } : undefined),
    };
    await handover.supersede(store as unknown as Parameters<Handover['supersede']>[0]);
    return requests.splice(0);
  };
}

const READY = { old: 'ready', new: 'ready' };

t.test('marks the copy that a replica has left, once', async (t) => {
  const supersede = openHandover();
  t.strictSame(await supersede(READY), [MARK]);
  t.strictSame(await supersede(READY), []);
});

t.test('does not mark a copy while another replica is pinned to it', async (t) => {
  const supersede = openHandover();
  t.strictSame(await supersede(READY, { nodeId: 'old', data: ['logs', 'data'] }), []);
  t.strictSame(await supersede(READY), [MARK], 'after that pin is released');
});

t.test('a pin of another volume, or on another node, does not protect the copy', async (t) => {
  t.strictSame(await openHandover()(READY, { nodeId: 'old', data: ['logs'] }), [MARK]);
  t.strictSame(await openHandover()(READY, { nodeId: 'third', data: ['data'] }), [MARK]);
});

t.test('marks a copy only when its node is ready', async (t) => {
  const supersede = openHandover();
  t.strictSame(await supersede({ ...READY, old: 'down' }), []);
  t.strictSame(await supersede({ new: 'ready' }), [], 'a removed node');
  t.strictSame(await supersede({ ...READY, new: 'down' }), [MARK]);
});

t.test("a removed service's runtime is what the node reports, and is never guessed", async (t) => {
  const release = async (exists: Record<string, boolean>) => {
    const changes: { volumes: { runtime: string }[] }[] = [];
    const store = {
      services: () => [],
      pins: () => [],
      pinsOf: () => ({
        pins: [{ slot: 1, nodeId: 'old', data: ['data'], claims: [{ name: 'data' }] }],
      }),
      changePins: (chosen: typeof changes) => changes.push(...chosen),
    };
    const handover = new Handover(async (_, { runtime }) => {
      if (!(runtime in exists)) throw new Error('no response');
      return { exists: exists[runtime]! };
    });
    await handover.changePins(store as never, [{ service: 'db', slot: 1, nodeId: 'new' } as never]);
    return changes[0]?.volumes[0]?.runtime;
  };
  t.equal(await release({ engine: true, host: true }), 'engine');
  t.equal(await release({ engine: false, host: true }), 'host');
  t.equal(await release({ host: true }), 'host', 'a node without an engine');
  await t.rejects(release({}), {
    code: 'API_UNAVAILABLE',
    message: /which runtime has volume data/,
  });
});
