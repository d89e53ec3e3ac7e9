/** Reads the answers of an ACME server (RFC 8555). No function throws, and each result is bounded. */
import * as z from 'zod';
import { printable } from '../../../../base/printable.ts';
import { parseHttpsUrl } from '../../../../model/https/acme-values.ts';

const URL_CHARS_MAX = 1_024;
/** Let's Encrypt ends the refusal of paused names with a signed link, which is useless if it is cut. */
const REASON_CHARS_MAX = 1_500;

export const urlSchema = z
  .string()
  .max(URL_CHARS_MAX)
  .refine((text) => parseHttpsUrl(text) !== undefined);

export const directorySchema = z.object({
  newNonce: urlSchema,
  newAccount: urlSchema,
  newOrder: urlSchema,
  /** An issuer without it can still issue. */
  revokeCert: urlSchema.optional().catch(undefined),
  renewalInfo: urlSchema.optional().catch(undefined),
  /** The keys are the names of the profiles (draft-ietf-acme-profiles §3). */
  meta: z
    .object({ profiles: z.record(z.string(), z.unknown()) })
    .optional()
    .catch(undefined),
});

// biome-ignore lint/style/noRestrictedGlobals: Parsing a date does not read the clock.
const timeSchema = z.iso.datetime({ offset: true }).transform(Date.parse);

/** RFC 9773 §4.2, by which a window that does not end after its start is invalid. */
export const renewalInfoSchema = z.object({
  suggestedWindow: z
    .object({ start: timeSchema, end: timeSchema })
    .transform(({ start, end }) => ({ startMs: start, endMs: end }))
    .refine(({ startMs, endMs }) => startMs < endMs),
  explanationURL: z.string().max(URL_CHARS_MAX).optional().catch(undefined),
});

export type RenewalInfo = z.output<typeof renewalInfoSchema>;

export type Directory = z.output<typeof directorySchema>;

export const deactivatedSchema = z.object({ status: z.literal('deactivated') });

const text = z.string().catch('');
const problemSchema = z.object({
  type: text,
  detail: text,
  subproblems: z.array(z.object({ detail: text })).catch([]),
});

/** Makes an issuer's text one short line that is safe to print. */
export function toReason(words: string): string {
  const line = printable(
    words
      .slice(0, 2 * REASON_CHARS_MAX)
      .replace(/\s+/g, ' ')
      .trim(),
  );
  return line.length > REASON_CHARS_MAX ? `${line.slice(0, REASON_CHARS_MAX)}…` : line;
}

/** Reads a problem document (§6.7). `type` lacks the prefix that all types of ACME have. */
export function parseProblem(value: unknown): { type: string; reason: string } | undefined {
  const problem = problemSchema.safeParse(value).data;
  if (problem === undefined || problem.type + problem.detail === '') return undefined;
  const type = problem.type.replace('urn:ietf:params:acme:error:', '');
  const details = [problem, ...problem.subproblems].map(({ detail }) => detail).filter(Boolean);
  return { type, reason: toReason([type, ...details].filter(Boolean).join(': ')) };
}

const errorSchema = z
  .unknown()
  .optional()
  .transform((value) => parseProblem(value)?.reason);

export const orderSchema = z.object({
  status: z.enum(['pending', 'ready', 'processing', 'valid', 'invalid']),
  // An order has one name. An issuer may drop the authorizations of an order that is complete.
  authorizations: z.array(urlSchema).max(8).catch([]),
  finalize: urlSchema.optional().catch(undefined),
  certificate: urlSchema.optional().catch(undefined),
  error: errorSchema,
});

export type Order = z.output<typeof orderSchema>;

export const authorizationSchema = z.object({
  status: text,
  challenges: z
    .array(
      z.object({
        type: text,
        url: urlSchema.optional().catch(undefined),
        status: text,
        error: errorSchema,
      }),
    )
    .catch([]),
});

export type Authorization = z.output<typeof authorizationSchema>;
