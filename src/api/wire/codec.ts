/** Each field of a service's spec is declared once, with its name in Docker's JSON and the way to read and write it. */
import * as z from 'zod';
import * as fields from './fields.ts';
import { goFlag, goText, list, map, nanoseconds, number } from './go-json.ts';

export interface Codec<Value, Json = unknown> {
  readonly schema: z.ZodType<Value>;
  readonly write: (value: Value) => Json;
}

/** The table must have every field of `T`, in the order of Docker's JSON. */
type Members<T> = { readonly [Key in keyof T]-?: readonly [name: string, codec: Codec<T[Key]>] };
type Member = readonly [
  name: string,
  codec: { schema: z.ZodType; write: (value: never) => unknown },
];
type Written<Table extends Record<string, Member>> = {
  [Key in keyof Table as Table[Key][0]]: ReturnType<Table[Key][1]['write']>;
};

/** Makes the codec of an object. `T` has a call of its own, so that the table's type is still inferred. */
export const struct =
  <T>() =>
  <const Table extends Members<T> & Record<string, Member>>(
    table: Table,
  ): Codec<T, Written<Table>> => {
    const members = Object.entries<Member>(table);
    const shape = Object.fromEntries(members.map(([, [name, { schema }]]) => [name, schema]));
    const read = (json: Record<string, unknown>) =>
      fields.withoutAbsent(
        Object.fromEntries(members.map(([key, [name]]) => [key, json[name]])),
      ) as T;
    return {
      schema: z.object(shape).transform(read),
      write(value) {
        const json: Record<string, unknown> = {};
        for (const [key, [name, { write }]] of members)
          json[name] = write(value[key as keyof T] as never);
        return json as Written<Table>;
      },
    };
  };

/** A pointer in Go. */
export const pointerTo = <Value, Json>({ schema, write }: Codec<Value, Json>) => ({
  schema: schema.nullish().transform((value) => value ?? undefined),
  write: (value: Value | undefined) => (value === undefined ? undefined : write(value)),
});

/** Codec for a list that is omitted when empty. */
export const sliceOf = <Value, Json>({ schema, write }: Codec<Value, Json>) => ({
  schema: fields.nonEmptyList(schema),
  write: (values: readonly Value[] | undefined) => list(values)?.map(write),
});

/** A value that JSON has as it is stored. */
export const verbatim = <Value>(schema: z.ZodType<Value>) => ({
  schema,
  write: (value: Value) => value,
});

/** An absent value is stored and written as `fallback`. */
export const defaultingTo = <Value>(
  fallback: NoInfer<Value>,
  schema: z.ZodType<Value | null | undefined>,
) => ({
  schema: schema.transform((value) => value ?? fallback),
  write: (value: Value | undefined) => value ?? fallback,
});

// Go's `omitempty` leaves out the zero values of these.
export const STRING = { schema: fields.optionalText, write: goText };
export const REQUIRED_STRING = { schema: fields.text, write: goText };
export const STRINGS = sliceOf(verbatim(z.string()));
export const STRING_MAP = { schema: fields.nonEmptyMap, write: map };
export const FLAG = { schema: fields.trueOrAbsent, write: goFlag };
export const NUMBER = { schema: fields.nonZero, write: number };
export const DURATION = {
  schema: fields.nonZeroDuration,
  write: (ms: number | undefined) => number(nanoseconds(ms)),
};

/** Zero differs from absence. */
export const DURATION_POINTER = { schema: fields.optionalDuration, write: nanoseconds };
