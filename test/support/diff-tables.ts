import { type DataRowChange, Rows } from '../../src/data-process/rows.ts';
import { TableRowReader } from '../../src/data-process/table-rows.ts';
import type { TablesUpdate } from '../../src/dataplane/overlay/core/diff.ts';
import { type TablesChange, TableWriter } from '../../src/dataplane/overlay/core/table-writer.ts';
import { NO_TABLES, type Tables } from '../../src/dataplane/overlay/core/tables.ts';

/** The data process's side of the tables: gets rows as JSON, and turns them into updates. */
export class RowReceiver {
  readonly rows = new Rows();
  readonly reader = new TableRowReader();

  receive({ rows }: Pick<TablesChange, 'rows'>): TablesUpdate {
    const changes = JSON.parse(JSON.stringify(rows)) as DataRowChange[];
    return this.reader.read(
      changes.flatMap((change) => this.rows.apply(change) ?? []),
      this.rows,
    );
  }
}

/** Tables with the indexes by which the packet thread addresses VTEPs and ports. */
export interface PublishedTables {
  readonly tables: Tables;
  readonly vtepIndexes: ReadonlyMap<string, number>;
  readonly portIndexes: ReadonlyMap<string, number>;
  readonly sides?: readonly [TableWriter, RowReceiver];
}

export const NOTHING_PUBLISHED: PublishedTables = {
  tables: NO_TABLES,
  vtepIndexes: new Map(),
  portIndexes: new Map(),
};

/** Computes the update from `previous` to `next`, by way of rows. `previous` is the latest result, and changes too. */
export function diffTables(previous: PublishedTables, next: Tables) {
  const sides = previous.sides ?? ([new TableWriter(), new RowReceiver()] as const);
  const [writer, receiver] = sides;
  const change = writeTables(writer, next);
  const update = receiver.receive(change);
  const { vtepIndexes, portIndexes } = receiver.reader;
  const published: PublishedTables = { tables: change.tables, vtepIndexes, portIndexes, sides };
  return { update, published };
}

/** Replaces all entries of the writer. */
export function writeTables(writer: TableWriter, next: Tables): TablesChange {
  const { vteps, ports, encryptedPeers, segments } = writer.take().tables;
  writer.setOwnAddresses(next.ownAddresses);
  for (const entry of replacements(vteps, next.vteps)) writer.setVtep(...entry);
  for (const entry of replacements(ports, next.ports)) writer.setPort(...entry);
  for (const entry of replacements(encryptedPeers, next.encryptedPeers))
    writer.setEncryptedPeer(...entry);
  for (const [vni, segment] of replacements(segments, next.segments)) {
    if (segment === undefined) {
      writer.removeSegment(vni);
      continue;
    }
    const { fdb, neighbors, senders, vips, ...head } = segment;
    const before = segments.get(vni);
    writer.setSegment(head);
    for (const entry of replacements(before?.fdb, fdb)) writer.setFdb(vni, ...entry);
    for (const entry of replacements(before?.neighbors, neighbors))
      writer.setNeighbor(vni, ...entry);
    for (const entry of replacements(before?.vips, vips)) writer.setVip(vni, ...entry);
    for (const address of [...(before?.senders ?? []), ...senders])
      writer.setSender(vni, address, senders.includes(address));
  }
  return writer.take();
}

function replacements<Key, Value>(
  before: ReadonlyMap<Key, Value> | undefined,
  after: ReadonlyMap<Key, Value>,
): [Key, Value | undefined][] {
  const keys = new Set([...(before?.keys() ?? []), ...after.keys()]);
  return Array.from(keys, (key) => [key, after.get(key)]);
}
