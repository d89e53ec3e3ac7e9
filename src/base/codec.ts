import { ByteReader, ByteWriter } from './bytes.ts';

/** Describes a binary format once, for both directions. */
export interface ByteCodec<Value> {
  write(writer: ByteWriter, value: Value): void;
  /** Never throws. The result has no meaning if `reader.failed`. Bytes in it are views. */
  read(reader: ByteReader): Value;
}

/** The fields are in the order of their bytes. */
type Fields<Value> = { readonly [Name in keyof Value]-?: ByteCodec<Value[Name]> };

type Variant<Value extends { kind: string }, Kind> = Value extends unknown
  ? Kind extends Value['kind']
    ? Omit<Value, 'kind'>
    : never
  : never;

type Variants<Value extends { kind: string }> = {
  readonly [Kind in Value['kind']]: readonly [code: number, Fields<Variant<Value, Kind>>];
};

function define<Value>(
  write: ByteCodec<Value>['write'],
  read: ByteCodec<Value>['read'],
): ByteCodec<Value> {
  return { write, read };
}

/** The simple formats are those of the methods of `ByteWriter` with the same names. */
export const codec = {
  define,
  u8: define<number>(
    (writer, value) => writer.u8(value),
    (reader) => reader.u8(),
  ),
  u16: define<number>(
    (writer, value) => writer.u16(value),
    (reader) => reader.u16(),
  ),
  u32: define<number>(
    (writer, value) => writer.u32(value),
    (reader) => reader.u32(),
  ),
  u48: define<number>(
    (writer, value) => writer.u48(value),
    (reader) => reader.u48(),
  ),
  flag: define<boolean>(
    (writer, value) => writer.flag(value),
    (reader) => reader.flag(),
  ),
  text8: define<string>(
    (writer, value) => writer.text8(value),
    (reader) => reader.text8(),
  ),

  varint: (max?: number) =>
    define<number>(
      (writer, value) => writer.varint(value),
      (reader) => reader.varint(max),
    ),

  bytes: (count: number) =>
    define<Uint8Array>(
      (writer, value) => writer.bytes(value),
      (reader) => reader.bytes(count),
    ),

  block: (bytesMax: number) =>
    define<Uint8Array>(
      (writer, value) => writer.block(value),
      (reader) => reader.block(bytesMax),
    ),

  /** One byte with the position of the name. */
  oneOf: <Name extends string>(names: readonly Name[]) =>
    define<Name>(
      (writer, name) => writer.u8(names.indexOf(name)),
      (reader) => (names[reader.u8()] ?? reader.fail()) as Name,
    ),

  /** The number of the items, and then these. */
  list: <Item>(count: ByteCodec<number>, countMax: number, item: ByteCodec<Item>) =>
    define<readonly Item[]>(
      (writer, items) => {
        count.write(writer, items.length);
        for (const one of items) item.write(writer, one);
      },
      (reader) => reader.list(count.read(reader), countMax, () => item.read(reader)),
    ),

  /** A value that is read must pass `isValid`. */
  where: <Value>({ write, read }: ByteCodec<Value>, isValid: (value: Value) => boolean) =>
    define<Value>(write, (reader) => {
      const value = read(reader);
      if (!reader.failed && !isValid(value)) reader.fail();
      return value;
    }),

  struct<Value>(fields: Fields<Value>): ByteCodec<Value> {
    const parts = listFields(fields);
    return define(
      (writer, value) => writeFields(writer, parts, value),
      (reader) => readFields(reader, parts, {}),
    );
  },

  /** One byte with the code of the value's `kind`, and then its fields. An unknown code fails, and is read as `undefined`. */
  union<Value extends { kind: string }>(variants: Variants<Value>): ByteCodec<Value> {
    const all = Object.entries<readonly [number, object]>(variants).map(
      ([kind, [code, fields]]) => ({ kind, code, parts: listFields(fields) }),
    );
    return define(
      (writer, value) => {
        const { code, parts } = all.find(({ kind }) => kind === value.kind)!;
        writer.u8(code);
        writeFields(writer, parts, value);
      },
      (reader) => {
        const code = reader.u8();
        const variant = all.find((one) => one.code === code);
        if (variant === undefined) reader.fail();
        return (variant && readFields(reader, variant.parts, { kind: variant.kind })) as Value;
      },
    );
  },

  encode<Value>(format: ByteCodec<Value>, value: Value, sizeBytesHint?: number): Buffer {
    const writer = new ByteWriter(sizeBytesHint);
    format.write(writer, value);
    return writer.finish();
  },

  /** Returns `undefined` unless the bytes are exactly one valid value. */
  decode<Value>(format: ByteCodec<Value>, bytes: Uint8Array): Value | undefined {
    const reader = new ByteReader(bytes);
    const value = format.read(reader);
    return reader.done ? value : undefined;
  },
};

type Parts = readonly { readonly name: string; readonly format: ByteCodec<unknown> }[];
type Named = Record<string, unknown>;

const listFields = (fields: object): Parts =>
  Object.entries(fields).map(([name, format]) => ({ name, format }));

function writeFields(writer: ByteWriter, parts: Parts, value: unknown): void {
  for (const { name, format } of parts) format.write(writer, (value as Named)[name]);
}

function readFields<Value>(reader: ByteReader, parts: Parts, value: Named): Value {
  for (const { name, format } of parts) value[name] = format.read(reader);
  return value as Value;
}
