/**
 * Go templates with swarmkit's functions. The store expands the names of pinned volumes, so a template that
 * changes its result would part a stored replica from its data.
 */
import type { TemplateBudget } from '../base/template/dialect.ts';
import { Template } from '../base/template/execute.ts';
import { type Functions, GO_FUNCTIONS, type TemplateFunction } from '../base/template/functions.ts';
import { TemplateSyntaxError } from '../base/template/parse.ts';
import { printf } from '../base/template/printf.ts';
import {
  isComposite,
  show,
  TemplateError,
  type TemplateFields,
  templateText,
  type Value,
} from '../base/template/value.ts';

/** A few actions that print all labels would otherwise make gigabytes of a small spec. */
const INSERTED_CHARS_MAX = 2 << 20;
const ARGUMENTS_MAX = 1024;
/** These functions work character by character, so they cost a step for every four. */
const SLOW_FUNCTIONS = ['printf', 'html', 'js', 'urlquery'];

/** An error whose message can be built without revealing the template. `quote` redacts a part of it if necessary. */
export class RedactableError extends Error {
  readonly describe: (quote: (part: string) => string) => string;

  constructor(describe: RedactableError['describe']) {
    super('a template cannot be expanded');
    this.describe = describe;
  }
}

/** Several templates can share one budget. */
export class ExpansionBudget implements TemplateBudget {
  #steps: number;
  #chars: number;
  #inserted = INSERTED_CHARS_MAX;

  constructor(steps = 100_000, chars = 4 * INSERTED_CHARS_MAX) {
    this.#steps = steps;
    this.#chars = chars;
  }

  /** Adds enough to run a source once, so that its length alone never exhausts the budget. */
  grant(source: string): void {
    this.#steps += source.length;
    this.#chars += source.length;
  }

  spendSteps(count: number): void {
    this.#steps -= count;
    if (this.#steps < 0) throw new RedactableError(() => 'templates take too many steps');
  }

  checkChars(count: number): void {
    if (count > this.#chars) throw new RedactableError(() => 'templates process too much text');
  }

  spendChars(count: number): void {
    this.checkChars(count);
    this.#chars -= count;
  }

  spendInserted(count: number): void {
    this.#inserted -= count;
    if (this.#inserted < 0)
      throw new RedactableError(
        () => `templates insert more than ${INSERTED_CHARS_MAX} characters`,
      );
  }
}

export function templateMap(record: Readonly<Record<string, Value>>): TemplateFields {
  const entries = new Map(Object.entries(record).sort(([a], [b]) => (a < b ? -1 : 1)));
  return { kind: 'map', entries, json: null, hasRawKeys: true };
}

export interface ExpansionOptions {
  /** Viewers read the errors of tasks. So unless a template is public, its errors give a line number and quote nothing. */
  readonly isPublic?: boolean;
  readonly budget?: ExpansionBudget;
  /** Further functions, each of one string. */
  readonly lookups?: Readonly<Record<string, (name: string) => string>>;
}

/** @throws Error if the template is invalid or exceeds its budget. */
export function expandTemplate(
  source: string,
  context: Value,
  { isPublic = false, budget = new ExpansionBudget(), lookups = {} }: ExpansionOptions = {},
): string {
  if (!source.includes('{{')) return source;
  budget.grant(source);
  const functions = createFunctions(budget, lookups);
  let template: Template | undefined;
  try {
    // The API limits the size of specs, secrets and configs.
    template = new Template(source, {
      functions,
      budget,
      sourceCharsMax: Infinity,
      isLenient: true,
      readPath,
    });
    return template.run(context);
  } catch (error) {
    const offset = error instanceof TemplateSyntaxError ? error.offset : template?.offset;
    const hidden = `(hidden, line ${source.slice(0, offset).split('\n').length})`;
    if (error instanceof RedactableError)
      throw new Error(error.describe((part) => (isPublic ? part : hidden)));
    if (isPublic || !(error instanceof TemplateError)) throw error;
    throw new Error(
      `${template ? 'invalid argument' : 'syntax error or unknown function'} ${hidden}`,
    );
  }
}

function createFunctions(
  budget: ExpansionBudget,
  lookups: NonNullable<ExpansionOptions['lookups']>,
): Functions {
  const functions = new Map<string, TemplateFunction>();
  const add = (
    name: string,
    argumentsMin: number,
    argumentsMax: number,
    run: TemplateFunction['call'],
  ) => {
    const metered = (...args: Value[]) => {
      for (const arg of args) budget.spendSteps(show(arg).length >> 2);
      return run(...args);
    };
    functions.set(name, {
      argumentsMin,
      argumentsMax,
      call: SLOW_FUNCTIONS.includes(name) ? metered : run,
    });
  };
  for (const [name, { argumentsMin, argumentsMax, call }] of Object.entries(GO_FUNCTIONS))
    add(name, argumentsMin, Math.min(argumentsMax, ARGUMENTS_MAX), call);
  add('printf', 1, ARGUMENTS_MAX, (format, ...args) =>
    printf(templateText(format), args, (chars) => budget.checkChars(chars)),
  );
  // Unlike the CLI's `join`, swarmkit's takes the separator and then strings.
  add('join', 1, ARGUMENTS_MAX, (separator, ...parts) => {
    budget.checkChars(parts.length * templateText(separator).length);
    return parts.map(templateText).join(templateText(separator));
  });
  for (const [name, lookup] of Object.entries(lookups))
    add(name, 1, 1, (key) => lookup(templateText(key)));
  return functions;
}

function readPath(start: Value, fields: readonly string[]): Value {
  let value = start;
  for (const [at, name] of fields.entries()) {
    value = isComposite(value) && value.kind === 'map' ? value.entries.get(name) : undefined;
    if (value !== undefined) continue;
    // Docker rejects a missing label here, but stored specs rely on the empty string.
    if (fields[at - 1] === 'Labels') return '';
    throw new RedactableError((quote) => `unknown field ${quote(`.${fields.join('.')}`)}`);
  }
  return value;
}
