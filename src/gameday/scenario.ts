import { existsSync, readdirSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { packageRoot } from '../base/io/package-root.ts';
import { isSlipOf } from '../base/nearest-word.ts';
import { printable } from '../base/printable.ts';
import { Budget } from '../cli/compose/budget.ts';
import { located } from '../cli/compose/locations.ts';
import { nameOfFile, readYamlFile } from '../cli/compose/yaml-file.ts';
import type { KeyPath } from '../cli/compose/yaml-tree.ts';
import { specError, usage } from '../cli/error.ts';
import { warn } from '../cli/warn.ts';
import {
  PLACEHOLDER,
  parseCheck,
  parseVariable,
  placeholdersOf,
  type UserCommand,
  type VariableSpec,
} from './commands/spec.ts';
import {
  type Assertion,
  anomalyKindOf,
  evaluateAssertion,
  parseAssertion,
} from './core/assertions.ts';
import { type Expectation, expandSafe, SAFE } from './core/safe.ts';
import { parseLoad, parseWrites, type WritesSpec } from './load-spec.ts';
import { type ScenarioKeys, validateKeys } from './schema.ts';
import { parseAssertions, parseStep, requestsDiskFault } from './step-spec.ts';

const SHIPPED_FOLDER = join(packageRoot(), 'packaging/gameday');
const DEFAULT_NODES = 3;
const SETUP_DEFAULTS = { must: 'succeed', timeout: '30s', within: '2m' } as const;
const BUILT_IN_VARIABLES = ['node', 'holder', 'value'];
/** Below these keys, `007` or `1.10` keeps its spelling. */
const TEXT_KEYS = new Set<unknown>(['variables', 'headers', 'run', 'body', 'name']);

/** Plain data, so that it can be sent to the process that runs it in a lab. */
export type Scenario = ReturnType<typeof parseScenario> & {
  /** If steps were generated, the scenario with those steps, in YAML. */
  readonly replay?: string;
};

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
  const isText = (keys: KeyPath) => keys.some((key) => TEXT_KEYS.has(key));
  const reading = { budget: new Budget(), warn, isText };
  const { tree, locations } = readYamlFile(path, reading, 'steps');
  return located(locations, () => {
    const scenario = parseScenario(tree, nameOfFile(path), overrides);
    checkSpelling(scenario);
    return scenario;
  });
}

/** A misspelled variable would make a command fail, and so satisfy `must: fail`. Other braces belong to the command. */
function checkSpelling({ steps, variables }: Scenario): void {
  const known = [...variables, ...BUILT_IN_VARIABLES];
  for (const [i, { checks }] of steps.entries())
    for (const [j, { command, must }] of checks.entries())
      for (const name of must === 'fail' ? placeholdersOf(command) : []) {
        if (name.length < 3 || known.includes(name)) continue;
        const meant = variables.find((one) => isSlipOf(name, one));
        if (meant !== undefined)
          throw specError(
            `steps[${i}].checks[${j}]`,
            `{${name}} is not a variable: did you mean {${meant}}?`,
          );
      }
}

/** @throws CliError CLI_SPEC */
export function parseScenario(tree: unknown, fileName: string, overrides: Overrides) {
  const declared = validateKeys(tree, fileName);
  const values = new Map(
    Object.entries(declared.variables).map(([name, value]) => [
      name,
      overrides.variables?.get(name) ?? value,
    ]),
  );
  const budget = new Budget();
  const argumentLists = new Set<unknown>();
  function substitute(this: unknown, key: string, text: unknown) {
    if (key === 'run' && Array.isArray(text)) argumentLists.add(text);
    if (typeof text !== 'string') return text;
    const isCommand = key === 'run' || argumentLists.has(this);
    return text.replace(isCommand ? PLACEHOLDER : /\{(\w+)\}/g, (all, name) => {
      const value = values.get(name);
      return budget.spendOn(fileName, typeof value === 'string' ? value : all);
    });
  }
  const file = validateKeys(JSON.parse(JSON.stringify(declared, substitute)), fileName);
  const supplied = parseSupplied(file.variables, overrides);
  const steps = file.steps.map((step, i) =>
    parseStep(step, `steps[${i}]`, [...supplied.keys()], overrides.short ?? false),
  );
  const expect = parseExpectations(file);
  for (const key of ['nodes', 'internet'] as const)
    if (file[key] !== undefined && file.compose === undefined)
      throw specError(
        key,
        "needs 'compose', because it configures the lab that runs a compose file: add 'compose', or remove this key",
      );
  const powerStep = steps.findIndex(({ unsynced }) => unsynced);
  if (powerStep >= 0 && file.compose === undefined)
    throw specError(
      `steps[${powerStep}].unsynced`,
      "needs 'compose', because only a lab's volumes can lose their writes: add 'compose', or remove this key",
    );
  const diskStep = steps.findIndex(({ faults }) => faults.some(requestsDiskFault));
  if (diskStep >= 0 && file.compose === undefined)
    throw specError(
      `steps[${diskStep}]`,
      "a disk fault of tasks needs 'compose', because only a lab's volumes can be made to fail: add 'compose', or remove this fault",
    );
  if (file.compose !== undefined) checkMeasurable(file, overrides, assertionsOf({ steps, expect }));
  const writes = file.writes && parseWrites(file.writes);
  checkHistoryAssertions(writes, steps, expect);
  return {
    name: file.name ?? basename(fileName).replace(/\.\w+$/, ''),
    description: file.description.trim().replaceAll('\n', ' '),
    /** Present if the scenario runs in a lab of its own. */
    compose:
      file.compose === undefined
        ? undefined
        : {
            path: resolve(dirname(fileName), file.compose),
            nodes: file.nodes ?? DEFAULT_NODES,
            internet: file.internet,
          },
    variables: [...values.keys()],
    /** These variables are declared as `null`, and `--set` has not given them a value. */
    unset: [...values].flatMap(([name, value]) => (value === null ? name : [])),
    /** The variables that commands supply. */
    supplied,
    setup: file.setup.map((keys, i) => parseCheck({ ...SETUP_DEFAULTS, ...keys }, `setup[${i}]`)),
    load: parseLoad(file.load, overrides),
    writes,
    steps,
    expect,
    /** Present until the `random` steps are expanded. */
    source: steps.some(({ random }) => random)
      ? { tree: tree as { readonly steps: readonly { expect?: unknown }[] }, fileName, overrides }
      : undefined,
  };
}

function parseExpectations({ expect, compose, load, writes }: ScenarioKeys): Expectation[] {
  const own = parseAssertions(expect, 'expect');
  if (!expect.includes(SAFE)) {
    const impliesLoss = writes && !own.some(({ metric }) => metric === 'writes.lost');
    return impliesLoss ? [...own, parseAssertion('writes.lost == 0')] : own;
  }
  const evidence = {
    testsApplication: Boolean(compose || writes || load.run),
    ...(writes && {
      writes: {
        hasRepeatedReads: writes.read.rate !== 0,
        readsReplicas: [writes, writes.read].some((one) => one.in ?? one['network-of']),
        knowsRejections: writes.rejected !== undefined,
      },
    }),
  };
  return [...expandSafe(evidence, own), ...own];
}

function parseSupplied(variables: ScenarioKeys['variables'], overrides: Overrides) {
  const supplied = new Map<string, VariableSpec>();
  for (const [name, keys] of Object.entries(variables)) {
    if (keys === null || typeof keys === 'string' || overrides.variables?.has(name)) continue;
    const where = `variables.${name}`;
    if (BUILT_IN_VARIABLES.includes(name))
      throw specError(where, 'this variable is built in: choose another name');
    const variable = parseVariable(keys, where);
    const later = placeholdersOf(variable.command).find(
      (other) => Object.hasOwn(variables, other) && variables[other] && !supplied.has(other),
    );
    if (later !== undefined)
      throw specError(
        where,
        `uses {${later}} before it is declared: move that variable above this one`,
      );
    supplied.set(name, variable);
  }
  return supplied;
}

/** A compose scenario has no built-in load, so an assertion about a load that it lacks is a mistake. */
function checkMeasurable(
  file: ScenarioKeys,
  overrides: Overrides,
  assertions: readonly Assertion[],
): void {
  const { url, service, run } = file.load;
  const asserts = (prefix: string) => assertions.some(({ metric }) => metric.startsWith(prefix));
  const hasLoad = url || service || run || overrides.url || overrides.service;
  if (!hasLoad && (asserts('requests.') || Object.keys(file.load).length > 0))
    throw specError('load', "nothing sends requests: add 'service', 'url' or 'run' to 'load'");
  if (!file.writes && asserts('writes.'))
    throw specError(
      'expect',
      "an assertion checks writes, but nothing writes to the application: add 'writes' to the scenario, or remove the assertion",
    );
}

/** Rejects assertions about anomalies that the scenario's reads could never show. */
function checkHistoryAssertions(
  writes: WritesSpec | undefined,
  steps: readonly Asserting[],
  expect: readonly Assertion[],
): void {
  for (const assertion of assertionsOf({ steps, expect })) {
    const kind = anomalyKindOf(assertion.metric);
    if (kind === undefined || kind === 'lost') continue;
    const reject = (reason: string) => specError('expect', `${assertion.metric} ${reason}`);
    const isOfStep = !expect.includes(assertion);
    if (writes === undefined) throw reject("needs the application's data: add 'writes'");
    const showsAtEnd = kind === 'duplicated' || kind === 'unexpected' || kind === 'rejected';
    if (writes.readRate === 0 && (isOfStep || !showsAtEnd))
      throw reject("needs repeated reads: raise the read's 'rate'");
    if (kind === 'diverged' && isOfStep)
      throw reject("compares the final reads: move it to the scenario's own 'expect'");
    if (kind === 'diverged' && writes.read.place === 'host')
      throw reject("compares replicas: add 'in' or 'network-of' to the read");
  }
}

type Asserting = { readonly expect: readonly Assertion[] };

export const assertionsOf = (scenario: Asserting & { readonly steps: readonly Asserting[] }) =>
  [scenario, ...scenario.steps].flatMap(({ expect }) => expect);

/** Whether the scenario's own limit lets a member be missing at the end. */
export const allowsMissing = ({ expect }: Asserting): boolean =>
  expect.some(
    (one) =>
      one.metric === 'members.missing' &&
      [1, one.limit || 1].some(
        (count) => evaluateAssertion(one, { [one.metric]: count }, []).passed,
      ),
  );

export function commandsOf({ supplied, setup, load, writes, steps }: Scenario): UserCommand[] {
  const owners = [
    ...supplied.values(),
    ...setup,
    load,
    writes,
    ...steps.flatMap(({ checks }) => checks),
  ];
  return [...owners.map((one) => one?.command), writes?.read].filter((one) => one !== undefined);
}

/** The places that list several services or tasks. Each is taken for the members of one cluster. */
export const memberListsOf = (scenario: Scenario): string[] =>
  commandsOf(scenario).flatMap(({ target }) => (target.includes(',') ? target : []));

export const testsApplication = ({ compose, writes, load }: Scenario): boolean =>
  Boolean(compose || writes || load.command);
