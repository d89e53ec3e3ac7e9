import { existsSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import * as z from 'zod';
import { AgentError } from '../../../base/error.js';
import { packageRoot } from '../../../base/io/package-root.js';
import { printable } from '../../../base/printable.js';
import { Budget } from '../../../cli/compose/budget.js';
import { formatPath, located } from '../../../cli/compose/locations.js';
import { nameOfFile, readYamlFile } from '../../../cli/compose/yaml-file.js';
import { specError, usage } from '../../../cli/error.js';
import { parseAssertion } from '../core/assertions.js';
import { FAULTS_MAX, type FaultRequest, faultRequestSchema } from '../wire/messages.js';
import { durationOf, parseFault } from '../wire/syntax.js';

const SHIPPED_FOLDER = join(packageRoot(), 'packaging/gameday');
/** `--short` uses these durations. */
const SHORT_MS = { fault: 2_000, wait: 200, min: 100 };
const REQUEST_TIMEOUT_MS_MAX = 10_000;
/** This variable is replaced in a step with `each`, and in the load's URL. */
export const NODE_VARIABLE = '{node}';

const text = z.string().max(4096);
const expect = z.array(text).max(64).default([]);

const stepSchema = faultRequestSchema.partial().extend({
  faults: z
    .array(faultRequestSchema)
    .max(FAULTS_MAX - 1)
    .default([]),
  wait: text.optional(),
  run: text.optional(),
  each: text.optional(),
  expect,
});

const schema = z.strictObject({
  name: text.optional(),
  description: text.default(''),
  variables: z
    .record(z.string().regex(/^\w+$/), z.union([text, z.number().transform(String), z.null()]))
    .default({}),
  load: z
    .strictObject({
      /** Without a URL, the load goes to the service that the run creates. */
      url: text.optional(),
      /** The service whose tasks are watched. */
      service: text.optional(),
      via: text.default('@all'),
      /** Requests per second. */
      rate: z.number().min(1).max(1000).default(50),
      timeout: text.default('2s'),
    })
    .prefault({}),
  steps: z.array(stepSchema).min(1).max(256),
  expect,
});

/** Faults, command and wait run at the same time. `each` repeats the step for its nodes. */
export type ScenarioStep = ReturnType<typeof parseStep>;

export type Scenario = ReturnType<typeof parseScenario>;

export interface Overrides {
  readonly variables?: ReadonlyMap<string, string>;
  readonly short?: boolean;
  readonly url?: string;
  readonly service?: string;
}

export const shippedScenarios = () =>
  readdirSync(SHIPPED_FOLDER)
    .map((name) => basename(name, '.yaml'))
    .sort();

/** @param reference The name of a shipped scenario, or a file. */
export function scenarioPath(reference: string): string {
  if (shippedScenarios().includes(reference)) return join(SHIPPED_FOLDER, `${reference}.yaml`);
  if (reference === '-' || existsSync(reference)) return reference;
  throw usage(
    `'${printable(reference)}' is neither a file nor a shipped scenario: see 'shoal gameday --list'`,
  );
}

/** @throws CliError CLI_SPEC with file and line. */
export function readScenario(path: string, overrides: Overrides = {}): Scenario {
  const warn = (message: string) => console.error(`warning: ${message}`);
  const { tree, locations } = readYamlFile(path, { budget: new Budget(), warn }, 'steps');
  return located(locations, () => parseScenario(tree, nameOfFile(path), overrides));
}

/** @throws CliError CLI_SPEC */
export function parseScenario(tree: unknown, fileName: string, overrides: Overrides) {
  const declared = validate(tree, fileName);
  const values = new Map(
    Object.entries(declared.variables).map(([name, value]) => [
      name,
      overrides.variables?.get(name) ?? value,
    ]),
  );
  const budget = new Budget();
  const substitute = (_key: string, value: unknown) =>
    typeof value === 'string'
      ? value.replace(/\{(\w+)\}/g, (all, name) =>
          budget.spendOn(fileName, values.get(name) ?? all),
        )
      : value;
  const file = validate(JSON.parse(JSON.stringify(declared, substitute)), fileName);
  const { url = file.load.url, service = file.load.service, short = false } = overrides;
  if (url !== undefined) at(overrides.url ? '--url' : 'load.url', () => checkUrl(url));
  const timeoutMs = at('load.timeout', () => durationOf('timeout', file.load.timeout, 1));
  if (timeoutMs > REQUEST_TIMEOUT_MS_MAX) throw specError('load.timeout', 'must be at most 10s');
  return {
    name: file.name ?? basename(fileName).replace(/\.\w+$/, ''),
    description: file.description.trim().replaceAll('\n', ' '),
    variables: [...values.keys()],
    /** These variables are declared as `null`, and `--set` has not given them a value. */
    unset: [...values].flatMap(([name, value]) => (value === null ? name : [])),
    load: { url, service, via: file.load.via, rate: file.load.rate, timeoutMs },
    steps: file.steps.map((step, i) => parseStep(step, `steps[${i}]`, short)),
    expect: parseAssertions(file.expect, 'expect'),
  };
}

function validate(tree: unknown, fileName: string) {
  const result = schema.safeParse(tree, { reportInput: true });
  if (result.success) return result.data;
  const { issues } = result.error;
  const unknown = issues.find((issue) => issue.code === 'unrecognized_keys');
  if (unknown !== undefined)
    throw specError(
      printable(formatPath([...unknown.path, unknown.keys[0] ?? ''])),
      "unknown key: see 'shoal gameday --help'",
    );
  const { path = [], message = '', input } = issues[0] ?? {};
  if (input === undefined)
    throw specError(
      formatPath(path.slice(0, -1)) || fileName,
      `'${String(path.at(-1))}' is missing`,
    );
  const lacksUnit =
    typeof input === 'number' && /^(for|after|flap|wait|timeout)$/.test(String(path.at(-1)));
  throw specError(
    printable(formatPath(path)),
    lacksUnit ? `a duration needs a unit, such as ${input}s` : message.toLowerCase(),
  );
}

function parseStep(step: z.infer<typeof stepSchema>, where: string, isShort: boolean) {
  const { fault, faults: listed, wait, run, each, expect: assertions, ...flags } = step;
  const given = fault === undefined ? listed : [{ fault }, ...listed];
  const faults: FaultRequest[] = given.map((one) => ({ ...flags, ...one }));
  const [flag] = Object.keys(flags);
  if (faults.length === 0 && flag !== undefined)
    throw specError(`${where}.${flag}`, "needs 'fault' or 'faults'");
  if (faults.length === 0 && wait === undefined && run === undefined)
    throw specError(where, "a step needs 'fault', 'faults', 'run' or 'wait'");
  const lengthMs = at(where, () => faultsLengthMs(faults));
  const waitMs = at(`${where}.wait`, () => durationOf('wait', wait ?? '0', 0));
  return {
    faults: isShort
      ? faults.map((one) => scaled(one, Math.min(1, SHORT_MS.fault / lengthMs)))
      : faults,
    run,
    waitMs: isShort ? Math.min(waitMs, SHORT_MS.wait) : waitMs,
    each,
    expect: parseAssertions(assertions, `${where}.expect`),
  };
}

export const faultsLengthMs = (faults: readonly FaultRequest[]) =>
  Math.max(0, ...faults.map(parseFault).map(({ afterMs, forMs }) => afterMs + forMs));

function scaled(request: FaultRequest, factor: number): FaultRequest {
  const { afterMs, forMs, flapMs } = parseFault(request);
  const scale = (ms: number) => `${ms && Math.max(SHORT_MS.min, Math.round(ms * factor))}ms`;
  return {
    ...request,
    after: scale(afterMs),
    for: scale(forMs),
    ...(flapMs && { flap: scale(flapMs) }),
  };
}

const parseAssertions = (texts: readonly string[], where: string) =>
  texts.map((one, i) => at(`${where}[${i}]`, () => parseAssertion(one)));

function checkUrl(url: string): void {
  if (!/^https?:\/\//.test(url) || !URL.canParse(url.replaceAll(NODE_VARIABLE, '[::1]')))
    throw usage(`'${url}' is not an HTTP URL: write for example http://${NODE_VARIABLE}:8080/`);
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
