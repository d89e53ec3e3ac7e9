import ipaddr from 'ipaddr.js';
import * as z from 'zod';
import { SwarmError } from '../../model/swarm-error.ts';
import { badRequest } from './errors.ts';
import { goFlag, goText, list, orAbsent } from './go-json.ts';
import { withMemberNames } from './member-names.ts';

/**
 * Schemas for fields of request bodies. As in Go, names match in any letter case, unknown fields are ignored and
 * `null` equals absence.
 * The first error is reported as one sentence with status 400.
 */

export const LABELS_MAX = 1024;

const withDefault = <Value, Default>(schema: z.ZodType<Value>, fallback: Default) =>
  schema.nullish().transform((value): Value | Default => value ?? fallback);

export const text = withDefault(z.string(), '');
export const flag = withDefault(z.boolean(), false);
/** An integer. May exceed 2^53, as durations of years in nanoseconds do. */
export const whole = z.number().refine(Number.isInteger, 'expected a whole number');
export const count = whole.refine((value) => value >= 0, 'expected a non-negative number');
export const optionalCount = withDefault(count, undefined);
export const labels = z
  .record(z.string(), z.string())
  .refine((value) => Object.keys(value).length <= LABELS_MAX, `at most ${LABELS_MAX} entries`)
  .nullish()
  .transform((value) => value ?? {});
/** Checks the length before the entries, so that a huge list is refused quickly. */
export const listOf = <T extends z.ZodType>(item: T, max: number) => {
  const entries = z.array(item);
  return z
    .unknown()
    .refine((value) => !Array.isArray(value) || value.length <= max, `at most ${max} entries`)
    .transform((value) => withMemberNames(entries, value))
    .pipe(entries)
    .nullish()
    .transform((value) => value ?? []);
};
export const optionalObject = <T extends z.ZodRawShape>(shape: T) => z.object(shape).nullish();

export const isCidr = (value: string) =>
  ipaddr.IPv4.isValidCIDRFourPartDecimal(value) || ipaddr.IPv6.isValidCIDR(value);
export const isAddress = (value: string) =>
  ipaddr.IPv4.isValidFourPartDecimal(value) || ipaddr.IPv6.isValid(value);

function messageOf(error: z.ZodError): string {
  const [issue] = error.issues as [z.core.$ZodIssue];
  const path = issue.path.map(String).join('.');
  const problem = issue.message.replace(/^Invalid input: /, '');
  if (/^(invalid|unrecognized) /.test(problem)) return problem;
  return path === '' ? `invalid request body: ${problem}` : `invalid value of ${path}: ${problem}`;
}

export function read<T extends z.ZodType>(schema: T, body: unknown): z.output<T> {
  const result = schema.safeParse(withMemberNames(schema, body));
  if (result.success) return result.data;
  throw badRequest(messageOf(result.error));
}

export function refuseUnsupported(isRequested: boolean, message: string): void {
  if (isRequested) throw new SwarmError({ code: 'SWARM_UNSUPPORTED' }, message);
}

/*
 * Fields of a service's spec. Values that Go's `omitempty` leaves out are absent, so that a spec which is
 * read, shown and read again does not change.
 */

/** Items of each list in a spec. */
export const SPEC_ITEMS_MAX = 4096;

type IsOptional<Value> = undefined extends Value ? true : null extends Value ? true : false;
type Present<T> = {
  readonly [K in keyof T as IsOptional<T[K]> extends true ? K : never]?: NonNullable<T[K]>;
} & { readonly [K in keyof T as IsOptional<T[K]> extends true ? never : K]: T[K] };

/** Drops the members that are `undefined` or `null`. */
export function withoutAbsent<T extends object>(members: T): Present<T> {
  const present = Object.entries(members).filter(([, value]) => value != null);
  return Object.fromEntries(present) as Present<T>;
}

export const optionalText = text.transform(goText);
export const trueOrAbsent = flag.transform(goFlag);

/** `false` differs from absence: a pointer in Go. */
export const optionalFlag = withDefault(z.boolean(), undefined);
/** `0` differs from absence. */
export const optionalWhole = withDefault(whole, undefined);
export const nonZero = optionalWhole.transform((value) => (value === 0 ? undefined : value));
const NS_PER_MS = 1_000_000;
const toMs = (ns: number | undefined) => (ns === undefined ? undefined : ns / NS_PER_MS);
/** Converts nanoseconds to fractional milliseconds. */
export const nonZeroDuration = nonZero.transform(toMs);
export const optionalDuration = optionalWhole.transform(toMs);

export const nonEmptyList = <T extends z.ZodType>(item: T) =>
  listOf(item, SPEC_ITEMS_MAX).transform(list);
export const nonEmptyMap = labels.transform(orAbsent);

/** One of `allowed`, or absent. `refusal` returns the whole error message. */
export const oneOf = <const W extends readonly string[]>(
  allowed: W,
  refusal: (given: string) => string,
) =>
  optionalText.transform((given, context): W[number] | undefined => {
    if (given === undefined || allowed.includes(given)) return given;
    context.addIssue({ code: 'custom', message: refusal(given) });
    return z.NEVER;
  });
