import { nearestWord } from '../nearest-word.ts';
import { createFormatDialect, type Dialect } from './dialect.ts';
import type { Functions } from './functions.ts';
import { type Branch, type Node, type Operand, type Pipeline, parseTemplate } from './parse.ts';
import {
  asCount,
  describeValue,
  isComposite,
  isTrue,
  keyText,
  scalarOf,
  show,
  TemplateError,
  type Value,
} from './value.ts';

type Jump = 'break' | 'continue' | undefined;

/** A Go template. Its limits count for all its runs together, so they bound the work of a command. */
export class Template {
  readonly #nodes: readonly Node[];
  readonly #dialect: Dialect;
  #functions: Functions;
  #offset = 0;
  #loops = 0;
  #variables: { readonly name: string; value: Value }[] = [];
  #output = '';

  /** @throws TemplateError */
  constructor(source: string, dialect: Dialect = createFormatDialect()) {
    this.#dialect = dialect;
    this.#functions = dialect.functions;
    this.#nodes = parseTemplate(source, dialect);
  }

  /** @throws TemplateError */
  run(data: Value, functions: Functions = this.#dialect.functions): string {
    this.#loops = 0;
    this.#functions = functions;
    this.#variables = [{ name: '$', value: data }];
    this.#output = '';
    this.#runNodes(this.#nodes, data);
    return this.#output;
  }

  /** Returns what the last run wrote, also if it failed. */
  get output(): string {
    return this.#output;
  }

  /** Returns the source position of the action that ran last. */
  get offset(): number {
    return this.#offset;
  }

  #runNodes(nodes: readonly Node[], dot: Value): Jump {
    const outerVariables = this.#variables.length;
    let jump: Jump;
    this.#step();
    for (const node of nodes) {
      jump = this.#runNode(node, dot);
      if (jump !== undefined) break;
    }
    this.#variables.length = outerVariables;
    return jump;
  }

  #runNode(node: Node, dot: Value): Jump {
    if ('body' in node) {
      const outerVariables = this.#variables.length;
      const jump = this.#runBranch(node, dot);
      this.#variables.length = outerVariables;
      return jump;
    }
    if (node.kind === 'text') this.#write(node.text, this.#loops > 0);
    else if (node.kind === 'action') {
      const value = this.#evaluate(node.pipeline, dot);
      if (node.pipeline.variables.length === 0)
        this.#write(value === undefined ? '<no value>' : show(value), true);
    } else return node.kind;
    return undefined;
  }

  #runBranch({ kind, pipeline, body, otherwise }: Branch, dot: Value): Jump {
    const value = this.#evaluate(pipeline, dot);
    if (!isTrue(value)) return this.#runNodes(otherwise, dot);
    if (kind !== 'range') return this.#runNodes(body, kind === 'with' ? value : dot);
    const variables = pipeline.variables.map((name) => this.#variable(name));
    const [itemVariable, keyVariable] = variables.reverse();
    this.#loops += 1;
    for (const [key, item] of iterate(value)) {
      if (typeof key !== 'number') this.#charge(key);
      if (itemVariable) itemVariable.value = item;
      if (keyVariable) keyVariable.value = key;
      if (this.#runNodes(body, item) === 'break') break;
    }
    this.#loops -= 1;
    return undefined;
  }

  #evaluate({ offset, variables, declares, commands }: Pipeline, dot: Value): Value {
    this.#offset = offset;
    let piped: Value[] = [];
    for (const [first, ...operands] of commands) piped = [this.#call(first, operands, piped, dot)];
    const [value] = piped;
    for (const name of variables)
      if (declares) this.#variables.push({ name, value });
      else this.#variable(name).value = value;
    return value;
  }

  #call(first: Operand, operands: readonly Operand[], piped: readonly Value[], dot: Value): Value {
    this.#step();
    const name = first.kind === 'function' ? first.name : undefined;
    const args: Value[] = [];
    for (const operand of operands) {
      const value = this.#call(operand, [], [], dot);
      if (name === (isTrue(value) ? 'or' : 'and')) return value;
      args.push(value);
    }
    args.push(...piped);
    if (name !== undefined) return this.#callFunction(name, args);
    let value: Value = dot;
    if (first.kind === 'literal') value = first.value;
    else if (first.kind === 'group') value = this.#evaluate(first.pipeline, dot);
    else if (first.name !== '.') value = this.#variable(first.name).value;
    if (first.fields.length === 0 && args.length > 0)
      throw new TemplateError(`${describeValue(value)} is not a function, but has arguments`);
    const { readPath } = this.#dialect;
    if (readPath !== undefined && args.length === 0) {
      for (const field of first.fields) this.#step(1 + (field.length >> 8));
      return readPath(value, first.fields);
    }
    for (const [at, field] of first.fields.entries()) {
      const given = at === first.fields.length - 1 ? args : [];
      this.#step();
      for (const arg of given) this.#charge(arg);
      value = readField(value, field, given);
    }
    return value;
  }

  #callFunction(name: string, args: readonly Value[]): Value {
    const { argumentsMin, argumentsMax, call } = this.#functions.get(name)!;
    try {
      if (args.length < argumentsMin || args.length > argumentsMax)
        throw new TemplateError(`too ${args.length < argumentsMin ? 'few' : 'many'} arguments`);
      // These take the same time for a value of any size.
      const isLookup = ['index', 'len', 'and', 'or', 'not'].includes(name);
      for (const arg of args) if (!isLookup || typeof scalarOf(arg) === 'string') this.#charge(arg);
      const result = call(...args);
      if (!isLookup) this.#charge(result);
      return result;
    } catch (error) {
      throw error instanceof TemplateError ? new TemplateError(`${name}: ${error.message}`) : error;
    }
  }

  #variable(name: string): { value: Value } {
    const at = this.#variables.findLastIndex((variable) => variable.name === name);
    // A long search or name counts as several steps.
    this.#step(Math.floor(((this.#variables.length - at) * (1 + (name.length >> 6))) / 16));
    const found = this.#variables[at];
    if (found === undefined)
      throw new TemplateError(
        `${name} is not declared: declare the variable with := before using it`,
      );
    return found;
  }

  #write(text: string, isInserted: boolean): void {
    if (isInserted) this.#dialect.budget.spendInserted?.(text.length);
    this.#step();
    this.#charge(text);
    this.#output += text;
  }

  #charge(value: Value): void {
    this.#dialect.budget.spendChars(show(value).length);
  }

  #step(count = 1): void {
    this.#dialect.budget.spendSteps(count);
  }
}

function* iterate(value: Value): Iterable<readonly [key: Value, item: Value]> {
  if (isComposite(value) && value.kind === 'list') yield* value.items.entries();
  else if (isComposite(value) && value.kind === 'map')
    for (const [key, item] of value.entries) yield [keyText(value, key), item];
  else if (typeof value === 'number') for (let at = 0; at < asCount(value); at++) yield [at, at];
  else
    throw new TemplateError(`range needs a list, a map or a number, not ${describeValue(value)}`);
}

function readField(value: Value, name: string, args: readonly Value[]): Value {
  if (value === undefined) return undefined;
  if (value === null)
    throw new TemplateError(`.${name} is read from a value that is not set: test that with 'if'`);
  const methods = (isComposite(value) && value.methods) || {};
  if (Object.hasOwn(methods, name)) return methods[name]?.(...args);
  const fields = isComposite(value) && 'entries' in value ? value : undefined;
  if (fields?.kind === 'map' || fields?.entries.has(name)) {
    if (args.length > 0) throw new TemplateError(`.${name} is a field, but has arguments`);
    return fields.entries.get(name);
  }
  const known = [...(fields?.entries.keys() ?? []), ...Object.keys(methods)];
  if (known.length === 0) throw new TemplateError(`${describeValue(value)} has no field .${name}`);
  const nearest = nearestWord(name, known);
  throw new TemplateError(
    `there is no field .${name}: use ${nearest ? `.${nearest}` : `one of .${known.join(', .')}`}`,
  );
}
