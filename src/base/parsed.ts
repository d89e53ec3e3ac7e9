import type * as z from 'zod';

type DeepReadonly<T> = T extends string | number | boolean | undefined
  ? T
  : unknown extends T
    ? T
    : { readonly [Key in keyof T]: DeepReadonly<T[Key]> };

/** The type of the values that a schema accepts, read-only at every depth. */
export type Parsed<Schema extends z.ZodType> = DeepReadonly<z.output<Schema>>;
