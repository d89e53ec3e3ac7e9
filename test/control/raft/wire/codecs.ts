/** Encodes entries and the metadata of a snapshot on their own. The product has them only inside messages and files. */
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.js';
import {
  readEntries,
  readSnapshotMeta,
  writeEntries,
  writeSnapshotMeta,
} from '../../../../src/control/raft/wire/entry.js';

const encoder =
  <Value>(write: (writer: ByteWriter, value: Value) => void) =>
  (value: Value): Uint8Array => {
    const writer = new ByteWriter(256);
    write(writer, value);
    return writer.finish();
  };

const decoder =
  <Value>(read: (reader: ByteReader) => Value) =>
  (bytes: Uint8Array): Value | undefined => {
    const reader = new ByteReader(bytes);
    const value = read(reader);
    return reader.done ? value : undefined;
  };

export const encodeEntries = encoder(writeEntries);
export const decodeEntries = decoder(readEntries);
export const encodeSnapshotMeta = encoder(writeSnapshotMeta);
export const decodeSnapshotMeta = decoder(readSnapshotMeta);
