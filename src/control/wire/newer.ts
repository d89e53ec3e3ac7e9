import * as z from 'zod';

/** A well-formed message of a newer version. */
export interface Unsupported {
  readonly kind: 'unsupported';
  /** Number of the request that it is, or that it answers. */
  readonly request?: number;
}

/** Called once per message, with the number of unknown values and the first of them. */
export type OnUnknown = (detail: {
  readonly count: number;
  readonly field: string;
  readonly value: string;
}) => void;

/** Response to an unsupported request. */
export const UNSUPPORTED_REQUEST = {
  detail: { code: 'SWARM_UNSUPPORTED' },
  message: 'the manager does not support this request: upgrade it',
} as const;

/** Longest name of a kind or of an enumeration's value. */
const NAME_CHARS_MAX = 64;

const requestSchema = z.object({ request: z.int().min(0) });

/**
 * Parses a message that may come from a newer version. Unknown fields are dropped. An unknown kind or enumeration
 * value in a list drops the entry of the outermost list, such as a whole task; elsewhere the message is `Unsupported`.
 *
 * @param value Dropped entries are removed from it.
 * @returns `undefined` if the message is malformed.
 */
export function parseTolerantly<Message>(
  schema: z.ZodType<Message>,
  value: unknown,
  onUnknown?: OnUnknown,
): Message | Unsupported | undefined {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const paths = parsed.error.issues
    .filter(
      ({ code, path }) =>
        (code === 'invalid_value' || code === 'invalid_union') && isName(valueAt(value, path)),
    )
    .map(({ path }) => path);
  const [first] = paths;
  if (first === undefined) return undefined;
  onUnknown?.({
    count: paths.length,
    field: first.join('.'),
    value: String(valueAt(value, first)),
  });
  const lists = new Set<unknown[]>();
  for (const path of paths) {
    const depth = path.findIndex((key) => typeof key === 'number');
    if (depth === -1) return { kind: 'unsupported', ...requestSchema.safeParse(value).data };
    const list = valueAt(value, path.slice(0, depth)) as unknown[];
    list[path[depth] as number] = undefined;
    lists.add(list);
  }
  for (const list of lists)
    for (const entry of list.splice(0)) if (entry !== undefined) list.push(entry);
  return schema.safeParse(value).data;
}

/** An enumeration whose unknown values are read as `fallback`, where dropping the whole row would do more harm. */
export function withFallback<Value extends string>(
  schema: z.ZodType<Value>,
  fallback: Value,
): z.ZodType<Value> {
  return z
    .string()
    .max(NAME_CHARS_MAX)
    .transform((name) => schema.safeParse(name).data ?? fallback);
}

function isName(value: unknown): boolean {
  return typeof value === 'string' && value.length <= NAME_CHARS_MAX;
}

function valueAt(root: unknown, path: readonly PropertyKey[]): unknown {
  return path.reduce<unknown>(
    (value, key) => (value as Record<PropertyKey, unknown> | undefined)?.[key],
    root,
  );
}
