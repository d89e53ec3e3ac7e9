import t from 'tap';
import {
  chooseCopies,
  projectClaims,
  recordStart,
} from '../../../../src/control/store/core/pin-claims.js';
import type { PinClaim } from '../../../../src/model/data-identity.js';
import { listIdentified, type Pin, toMounting } from '../../../../src/model/pins.js';
import type { TaskObject } from '../../../../src/model/service-model.js';
import { exactly } from '../../../support/exactly.js';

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

/** Returns the volumes that make a task with these mounts wait. */
function listSwaps(pin: Pin, mounts: string): string {
  const fresh = split(mounts)
    .filter(([name]) => !pin.claims?.some((one) => one.name === name))
    .map(([name]): PinClaim => ({ name, runtime: 'host', generation: 0, isOpen: true }));
  const { volumes } = projectClaims(
    { ...pin, claims: [...(pin.claims ?? []), ...fresh] },
    createTask(mounts),
  );
  return volumes
    .flatMap(({ name, replaces }) => (replaces ? `${name}>${replaces}` : []))
    .sort()
    .join(' ');
}

function choose(pin: Pin, mounts: string, only?: string): Pin {
  const mounted = listIdentified(toMounting(createTask(mounts)), 1);
  const copies = mounted
    .filter(({ name }) => name === (only ?? name))
    .map(({ name, runtime }) => ({ name, runtime, generation: 0 }));
  return chooseCopies(pin, copies, pin.nodeId, mounted);
}

t.test('a volume does not take the place of another without a choice', async (t) => {
  for (const [before, after, swaps] of [
    ['a:/d', 'a:/d', ''],
    ['a:/d', 'a:/e', ''],
    ['a:/d', 'a:/d b:/e', ''],
    ['a:/d', 'a:/d b:/d/wal', ''],
    ['a:/d', 'b:/d', 'b>a'],
    ['a:/d/data', 'b:/d', 'b>a'],
    ['a:/d b:/e', 'a:/e b:/d', 'a>b b>a'],
    ['a:/d b:/e', 'b:/d', 'b>a'],
  ] as const) {
    t.equal(listSwaps(createPin(before), after), swaps, `${before} to ${after}`);
    t.equal(listSwaps(choose(createPin(before), after), after), '', 'chosen');
  }
});

t.test('a choice agrees to no other change', async (t) => {
  t.equal(listSwaps(choose(createPin('a:/d'), 'a:/d'), 'b:/d'), 'b>a', 'a later update');
  t.equal(listSwaps(choose(createPin('a:/d'), 'b:/d'), 'a:/d'), 'a>b', 'a rollback');
  const imported = choose(createPin('a:/d b:/e'), 'a:/d c:/e', 'a');
  t.equal(listSwaps(imported, 'a:/d c:/e'), 'c>b', 'the import of another volume');
  const moved = chooseCopies(
    createPin('a:/d'),
    [{ name: 'a', runtime: 'host', generation: 0 }],
    undefined,
    [],
  );
  t.equal(listSwaps(moved, 'b:/d'), 'b>a', 'a move');
});

t.test('a start takes the path from the volume that had it', async (t) => {
  const started = recordStart(createPin('a:/d b:/e'), createTask('b:/d'));
  t.equal(listSwaps(started, 'a:/d'), 'a>b');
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
