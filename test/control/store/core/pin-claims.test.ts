import t from 'tap';
import {
  chooseCopies,
  claimNew,
  closeClaims,
  projectClaims,
  recordStart,
  retireReplaced,
} from '../../../../src/control/store/core/pin-claims.ts';
import { State } from '../../../../src/control/store/core/state.ts';
import type { PinClaim } from '../../../../src/model/data-identity.ts';
import { CLAIMS_MAX } from '../../../../src/model/data-values.ts';
import { listIdentified, type Pin, toMounting } from '../../../../src/model/pins.ts';
import type { TaskObject } from '../../../../src/model/service-model.ts';
import { exactly } from '../../../support/exactly.ts';
import { nodeId } from '../../support.ts';

const version = { id: 'x', generation: 0, starts: 1 };
/** Both helpers take mounts as `name:/target`. */
const split = (mounts: string) =>
  mounts.split(' ').map((one) => one.split(':') as [string, string]);
const createPin = (mounts: string) =>
  ({
    nodeId: 'n',
    claims: split(mounts).map(
      ([name, target]): PinClaim => ({ name, target, runtime: 'host', generation: 0, version }),
    ),
  }) as unknown as Pin;
const createTask = (mounts: string, data = {}) =>
  ({
    serviceName: 'db',
    serviceLabels: {},
    slot: 1,
    status: { data },
    spec: {
      container: {
        image: 'host',
        mounts: split(mounts).map(([source, target]) => ({ type: 'volume', source, target })),
      },
    },
  }) as unknown as TaskObject;

const claimOf = (name: string, more: Partial<PinClaim> = {}): PinClaim => ({
  name,
  runtime: 'host',
  generation: 0,
  ...more,
});
const pinOn = (n: number, claims?: readonly PinClaim[]): Pin => ({
  slot: 1,
  nodeId: nodeId(n),
  hostname: '',
  data: [],
  version: 1,
  ...(claims && { claims }),
});
/** Returns the volumes that are the replica's current data, as mounts. */
const listCurrent = ({ claims = [] }: Pin) =>
  claims
    .flatMap(({ name, target }) => (target ? `${name}:${target}` : []))
    .sort()
    .join(' ');

function choose(pin: Pin, mounts: string, only?: string): Pin {
  const mounted = listIdentified(toMounting(createTask(mounts)), 1);
  const copies = mounted
    .filter(({ name }) => name === (only ?? name))
    .map(({ name, runtime }) => ({ name, runtime, generation: 0 }));
  return chooseCopies(pin, copies, pin.nodeId, mounted);
}

t.test('a start takes the path from the volume that had it', async (t) => {
  const started = recordStart(createPin('a:/d b:/e'), createTask('b:/d'));
  t.equal(listCurrent(started), 'b:/d');
});

t.test('a late report does not undo a choice', async (t) => {
  const report = (generation: number) =>
    createTask('a:/d', { versions: [{ ...version, name: 'a', generation, starts: 5 }] });
  const chosen = choose(createPin('a:/d'), 'a:/d');
  t.strictSame(recordStart(chosen, report(0)), chosen);
  t.match(
    recordStart(chosen, report(1)).claims,
    exactly([{ version: { generation: 1, starts: 5 } }]),
  );
});

t.test('a new claim continues the newest claim on that volume and node', async (t) => {
  const at = (generation: number, starts: number, id = 'x') =>
    claimOf('a', { generation, version: { id, generation, starts } });
  const fresh = claimOf('a', { isOpen: true });
  const onNode = (claim: PinClaim) => [pinOn(1, [claim])];
  // The pins of other services, by name.
  const cases: readonly (readonly [string, Record<string, Pin[]>, PinClaim])[] = [
    ['no other pin', {}, fresh],
    ['a pin without claims', { p: [pinOn(1)] }, fresh],
    ['another volume', { p: onNode({ ...at(1, 1), name: 'b' }) }, fresh],
    ['another runtime', { p: onNode({ ...at(1, 1), runtime: 'engine' }) }, fresh],
    ['another node', { p: [pinOn(2, [at(1, 1)])] }, fresh],
    ['without its path', { p: onNode({ ...at(1, 1), target: '/old' }) }, at(1, 1)],
    ['replicas on two nodes', { p: [pinOn(2, [at(2, 2)]), pinOn(1, [at(1, 1)])] }, at(1, 1)],
    ['the generation first', { p: onNode(at(1, 9)), q: onNode(at(2, 1)) }, at(2, 1)],
    ['in either order', { p: onNode(at(2, 1)), q: onNode(at(1, 9)) }, at(2, 1)],
    ['then the starts', { p: onNode(at(1, 2)), q: onNode(at(1, 3)) }, at(1, 3)],
    ['a version before none', { p: onNode(fresh), q: onNode(at(0, 1)) }, at(0, 1)],
    ['none after a version', { p: onNode(at(0, 1)), q: onNode(fresh) }, at(0, 1)],
    ['then the name', { q: onNode(at(1, 1, 'q')), p: onNode(at(1, 1, 'p')) }, at(1, 1, 'p')],
  ];
  for (const [label, others, expected] of cases) {
    const pin = Object.entries(others).map(
      ([service, pins]) => [service, { service, pins }] as const,
    );
    const state = State.restore({ version: 1, rows: { pin } });
    t.strictSame(claimNew(state, pinOn(1), createTask('a:/d')), pinOn(1, [expected]), label);
  }
});

t.test('a task adds claims only for new volumes, and the oldest beyond the limit go', async (t) => {
  const claims = Array.from({ length: CLAIMS_MAX }, (_, n) => claimOf(`v${n}`));
  t.strictSame(claimNew(new State(), pinOn(1, claims), createTask('v5:/d new:/e')).claims, [
    ...claims.slice(1),
    claimOf('new', { isOpen: true }),
  ]);
});

t.test('a start raises a claim only to a version of the same data that is not older', async (t) => {
  const claimed = claimOf('a', { version: { ...version, starts: 5 } });
  const raised = (starts: number) =>
    claimOf('a', { target: '/d', version: { ...version, starts } });
  for (const [label, id, starts, expected] of [
    ['newer', 'x', 6, raised(6)],
    ['the same', 'x', 5, raised(5)],
    ['older', 'x', 4, claimed],
    ['other data', 'y', 6, claimed],
  ] as const) {
    const versions = [
      { ...version, name: 'unclaimed', starts: 9 },
      { ...version, name: 'a', id, starts },
    ];
    const task = createTask('unclaimed:/e a:/d', { versions });
    t.strictSame(recordStart(pinOn(1, [claimed]), task).claims, [expected], label);
  }
});

t.test('a pin without claims requires nothing, also after a start', async (t) => {
  const task = createTask('a:/d');
  t.strictSame(projectClaims(pinOn(1), task), { volumes: [] });
  for (const after of [recordStart(pinOn(1), task), retireReplaced(pinOn(1), task)])
    t.strictSame(after, pinOn(1, []));
});

t.test("a choice begins a generation after both the copy's and the claim's", async (t) => {
  for (const [ofClaim, ofCopy] of [
    [2, 5],
    [5, 2],
  ] as const) {
    const pin = pinOn(1, [claimOf('a', { generation: ofClaim })]);
    const copies = [{ name: 'a', runtime: 'host', generation: ofCopy }] as const;
    t.strictSame(chooseCopies(pin, copies, pin.nodeId, []).claims, [
      claimOf('a', { generation: 6 }),
    ]);
  }
});

t.test('a choice remembers the last eight copies that the replica has left', async (t) => {
  const left = (n: number, id?: string) => ({ nodeId: nodeId(n), ...(id ? { id } : {}) });
  const eight = [11, 12, 13, 14, 15, 16, 17, 18].map((n) => left(n));
  // The replica goes from node 1 to node 2.
  const cases: readonly (readonly [string, Partial<PinClaim>, string, readonly object[]])[] = [
    ['with the id of the claim', { version }, 'found', [left(1, 'x')]],
    ['or else the id that was found there', {}, 'found', [left(1, 'found')]],
    ['or without an id', {}, '', [left(1)]],
    ['after earlier ones', { former: [left(3)] }, '', [left(3), left(1)]],
    ['once for each node', { former: [left(1, 'old'), left(3)] }, '', [left(3), left(1)]],
    ['not the copy to which it returns', { former: [left(2)] }, '', [left(1)]],
    ['dropping the oldest', { former: eight }, '', [...eight.slice(1), left(1)]],
  ];
  const copy = { name: 'a', runtime: 'host', generation: 0 } as const;
  for (const [label, old, formerId, former] of cases) {
    const copies = [{ ...copy, ...(formerId ? { formerId } : {}) }];
    const { claims } = chooseCopies(pinOn(2, [claimOf('a', old)]), copies, nodeId(1), []);
    t.strictSame(claims, [{ ...copy, generation: 1, former }], label);
  }
  const { claims } = chooseCopies(pinOn(2), [copy], undefined, []);
  t.strictSame(claims, [{ ...copy, generation: 1 }], 'a first pin has left none');
});

t.test('a choice retires the volumes that the chosen one replaces', async (t) => {
  // The user chooses volume b.
  for (const [before, mounts, current] of [
    ['a:/d/data', 'b:/d', 'b:/d'],
    ['a:/d', 'b:/d/data', 'b:/d/data'],
    ['a:/e', 'b:/d', 'a:/e b:/d'],
    ['a:/d', 'a:/d b:/d/wal', 'a:/d b:/d/wal'],
    ['a:/d/data', 'a:/e b:/d', 'b:/d'],
    ['a:/d/data', 'b:/d c:/d/data', 'b:/d'],
  ] as const)
    t.equal(listCurrent(choose(createPin(before), mounts, 'b')), current, `${before} to ${mounts}`);
});

t.test('a start retires the unmounted volumes whose paths its mounts overlap', async (t) => {
  for (const [before, mounts, current] of [
    ['a:/d/data b:/d', 'b:/d c:/e', 'b:/d'],
    ['a:/e b:/d', 'b:/d', 'a:/e b:/d'],
    ['a:/d b:/d/wal', 'a:/d b:/d/wal', 'a:/d b:/d/wal'],
  ] as const) {
    const pin = retireReplaced(createPin(before), createTask(mounts));
    t.equal(listCurrent(pin), current, `${before} to ${mounts}`);
  }
});

t.test("another replica's start closes an open claim, unless the claim is newer", async (t) => {
  const open = claimOf('a', { generation: 1, isOpen: true });
  const closed = claimOf('a', { generation: 1 });
  const at = (generation: number) =>
    claimOf('a', { generation, version: { ...version, generation } });
  for (const [label, claim, started, expected] of [
    ['in the same generation', open, at(1), at(1)],
    ['in a later generation', open, at(2), at(2)],
    ['in an earlier generation', open, at(0), open],
    ['without a version', open, closed, open],
    ['on another volume', open, { ...at(1), name: 'b' }, open],
    ['already closed', closed, at(2), closed],
  ] as const)
    t.strictSame(closeClaims(pinOn(1, [claim]), [started]), pinOn(1, [expected]), label);
});
