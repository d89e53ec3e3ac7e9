import {
  type PublishedTables,
  type TablesChange,
  TableWriter,
} from '../../src/dataplane/overlay/core/diff.js';
import type { Tables } from '../../src/dataplane/overlay/core/tables.js';

/** Computes the update from `previous` to `next`. */
export function diffTables(previous: PublishedTables, next: Tables): TablesChange {
  const writer = new TableWriter(previous);
  writer.replace(next);
  return writer.take();
}
