/** The logs of every release open: the frozen store gives their recorded results, and the migration keeps them. */
import { createHash } from 'node:crypto';
import t from 'tap';
import { decodeImage } from '../../src/control/store/index.ts';
import { LAST_LEVEL } from '../../src/migrate/frozen-store.ts';
import { MIGRATE_ENTRY, MigratingStore } from '../../src/migrate/store.ts';
import { convertRows, convertSnapshot } from '../../src/migrate/store-snapshot.ts';
import { bytesOf, LocalStore } from '../control/store/core/local-store.ts';
import { encodeCommand, type GoldenLog, readLogs } from './golden-log.ts';

const hashOf = (data: Buffer) => createHash('sha256').update(data).digest('hex').slice(0, 8);

function replay({ steps }: GoldenLog, restartAt = -1) {
  let store = new MigratingStore({ onFatal: t.error });
  for (const [position, { command }] of steps.entries()) {
    if (position === restartAt) {
      const snapshot = bytesOf(store);
      store = new MigratingStore({ onFatal: t.error });
      store.restore(snapshot);
    }
    store.apply({ index: position + 1, term: 1, data: encodeCommand(`${position + 1}`, command) });
  }
  return store;
}

function migrate(store: MigratingStore): Buffer {
  store.apply({ index: 0, term: 2, data: MIGRATE_ENTRY });
  return bytesOf(store);
}

const keysOf = (snapshot: Uint8Array) =>
  Object.entries(decodeImage(snapshot).state.rows).flatMap(([table, rows]) =>
    rows.map(([key]) => `${table} ${key}`),
  );
const sortedLines = (snapshot: Uint8Array) =>
  Buffer.from(snapshot).toString().split('\n').sort().join('\n');
const rowsOf = ({ rows }: ReturnType<typeof convertRows>) =>
  Object.entries(rows)
    .flatMap(([table, all]) => all.map((row) => JSON.stringify([table, row])))
    .sort()
    .join('\n');

for (let level = 1; level <= LAST_LEVEL; level++)
  t.test(`logs of level ${level}`, async (t) => {
    for (const [position, golden] of readLogs(level).entries()) {
      const store = replay(golden);
      const old = bytesOf(store);
      t.equal(hashOf(old), golden.snapshot, 'the frozen store has the recorded snapshot');
      t.ok(
        rowsOf(store.state.snapshot()) === rowsOf(convertRows(decodeImage(old).state)),
        'the live tables mirror it',
      );

      const migrated = migrate(store);
      t.equal(store.format, 'current');
      t.ok(migrated.equals(convertSnapshot(old)), 'a snapshot file converts to the same');
      t.ok(new Set(keysOf(migrated)).isSupersetOf(new Set(keysOf(old))), 'no row is lost');
      if (position > 0) continue;
      const restarted = migrate(replay(golden, golden.steps.length >> 1));
      t.ok(
        sortedLines(restarted) === sortedLines(migrated),
        'so does a manager that started from a snapshot',
      );

      store.apply({ index: 0, term: 2, data: encodeCommand('late', golden.steps.at(-1)!.command) });
      t.ok(migrate(store).equals(migrated), 'later commands and a second migration change nothing');
    }
  });

t.test("today's log carries the changes of all these commands to a follower", async (t) => {
  for (const { steps } of readLogs(LAST_LEVEL)) {
    const store = new LocalStore();
    for (const [position, { command }] of steps.entries()) store.give([`${position}`, command]);
    t.ok(store.machine.state.version > steps.length / 10);
    t.ok(bytesOf(store.machine).equals(bytesOf(store.leader)));
  }
});
