/** The keys of a scenario file. */
import * as z from 'zod';
import { AgentError } from '../base/error.ts';
import { printable } from '../base/printable.ts';
import { formatPath } from '../cli/compose/locations.ts';
import { specError } from '../cli/error.ts';
import { FAULTS_MAX, faultRequestSchema, NAMES_MAX } from '../faults/wire/messages.ts';

const text = z.string().max(4096);
const scalar = z.union([text, z.number().transform(String)]);
/** Accepts a quoted number too. */
const numeric = (number: z.ZodNumber) =>
  z
    .preprocess(
      (one) => (typeof one === 'string' && /^[\d.]{1,9}$/.test(one) ? Number(one) : one),
      number,
    )
    .optional();
const expect = z
  .preprocess((one) => (typeof one === 'string' ? [one] : one), z.array(text).max(64))
  .default([]);

/** A list becomes one comma-separated string. */
const place = z
  .union(
    [
      text.min(1),
      z
        .array(text.min(1))
        .min(1)
        .max(NAMES_MAX)
        .transform((names) => names.join()),
    ],
    {
      error: `must be a service, a task, or a list of up to ${NAMES_MAX} of them: quote a variable, as in "{leader}"`,
    },
  )
  .optional();

const command = z.strictObject({
  run: z.union([text.min(1), z.array(scalar).min(1).max(256)], {
    error: 'must be a shell command or a list of arguments: quote words such as true',
  }),
  in: place,
  'network-of': place,
  timeout: text.optional(),
});
export type CommandKeys = z.infer<typeof command>;

const retried = command.extend({ within: text.optional() });
const variable = retried.extend({ match: text.optional() });
export type VariableKeys = z.infer<typeof variable>;

const check = retried.extend({
  name: text.optional(),
  must: z.enum(['succeed', 'fail']).default('succeed'),
  replicas: z.enum(['any', 'all']).optional(),
  side: z.enum(['first', 'other']).optional(),
  after: text.optional(),
});
export type CheckKeys = z.infer<typeof check>;

const read = retried.extend({ rate: numeric(z.number().min(0).max(100)), settle: text.optional() });

const step = faultRequestSchema.partial().extend({
  faults: z
    .array(
      z.preprocess((one) => (typeof one === 'string' ? { fault: one } : one), faultRequestSchema),
    )
    .max(FAULTS_MAX - 1)
    .default([]),
  wait: text.optional(),
  run: text.optional(),
  checks: z.array(check).max(32).default([]),
  until: z.literal('checked').optional(),
  unsynced: z.literal('drop').optional(),
  each: text.optional(),
  optional: z.boolean().optional(),
  random: place,
  kinds: z
    .preprocess(
      (one) => (typeof one === 'string' ? one.split(',').map((name) => name.trim()) : one),
      z.array(text).min(1).max(64),
    )
    .optional(),
  'at-most': numeric(z.int().min(1).max(NAMES_MAX)),
  expect,
});
export type StepKeys = z.infer<typeof step>;

const schema = z.strictObject({
  name: text.optional(),
  description: text.default(''),
  compose: text.min(1).optional(),
  nodes: numeric(z.int().min(1).max(32)),
  internet: z.boolean().optional(),
  variables: z.record(z.string().regex(/^\w+$/), z.union([scalar, z.null(), variable])).default({}),
  setup: z
    .array(check.omit({ must: true, side: true, after: true }))
    .max(32)
    .default([]),
  load: command
    .partial()
    .extend({
      url: text.optional(),
      service: text.optional(),
      via: text.optional(),
      method: text.optional(),
      headers: z.record(text, scalar).optional(),
      body: z.string().max(65_536).optional(),
      /** Per second. */
      rate: numeric(z.number().min(1).max(1000)),
    })
    .prefault({}),
  writes: command
    .extend({
      rate: numeric(z.number().min(0.1).max(100)),
      rejected: z
        .union([scalar, z.array(scalar).min(1).max(256)], {
          error: 'must be an exit code, a list of them, or a regular expression',
        })
        .optional(),
      read,
    })
    .optional(),
  steps: z.array(step).min(1).max(4096),
  expect,
});
export type ScenarioKeys = z.infer<typeof schema>;

/** A variable that is a mapping is a command, so only the errors of that alternative are relevant. */
function withinVariable(issue: z.core.$ZodIssue): z.core.$ZodIssue[] {
  if (issue.code !== 'invalid_union' || issue.path[0] !== 'variables') return [issue];
  if (issue.path.length !== 2 || typeof issue.input !== 'object') return [issue];
  return (issue.errors.at(-1) ?? []).map((one) => ({ ...one, path: [...issue.path, ...one.path] }));
}

function describeIssue(issue: z.core.$ZodIssue | undefined): string {
  if (issue?.code === 'invalid_type' && issue.expected === 'boolean')
    return 'must be true or false';
  if (issue?.code === 'too_small')
    return issue.origin === 'number' ? `must be at least ${issue.minimum}` : 'must not be empty';
  if (issue?.code === 'too_big' && issue.origin === 'number')
    return `must be at most ${issue.maximum}`;
  return issue?.message.toLowerCase() ?? '';
}

/** @throws CliError CLI_SPEC */
export function validateKeys(tree: unknown, fileName: string): ScenarioKeys {
  const result = schema.safeParse(tree, { reportInput: true });
  if (result.success) return result.data;
  const issues = result.error.issues.flatMap(withinVariable);
  const unknown = issues.find((issue) => issue.code === 'unrecognized_keys');
  if (unknown !== undefined)
    throw specError(
      printable(formatPath([...unknown.path, unknown.keys[0] ?? ''])),
      "unknown key: see 'shoal gameday --help'",
    );
  const { path = [], input } = issues[0] ?? {};
  if (input === undefined)
    throw specError(
      formatPath(path.slice(0, -1)) || fileName,
      `'${String(path.at(-1))}' is missing`,
    );
  const lacksUnit =
    typeof input === 'number' &&
    /^(for|after|flap|wait|timeout|within|settle)$/.test(String(path.at(-1)));
  throw specError(
    printable(formatPath(path)),
    lacksUnit ? `a duration needs a unit, such as ${input}s` : describeIssue(issues[0]),
  );
}

/** Attributes an error of `work` to a key. */
export function at<Result>(where: string, work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    throw error instanceof AgentError
      ? specError(printable(where), printable(error.message))
      : error;
  }
}
