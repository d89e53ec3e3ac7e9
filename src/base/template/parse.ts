import type { Dialect } from './dialect.ts';
import { TemplateError, type Value } from './value.ts';

// The syntax of Go's text/template, without `define`, `template` and `block`.

const DEPTH_MAX = 100;

/** An operand, and the fields that follow it. The variable `.` is the current value. */
export type Operand = { readonly fields: readonly string[] } & (
  | { readonly kind: 'literal'; readonly value: Value }
  | { readonly kind: 'variable' | 'function'; readonly name: string }
  | { readonly kind: 'group'; readonly pipeline: Pipeline }
);

export interface Pipeline {
  /** Position in the source. */
  readonly offset: number;
  readonly variables: readonly string[];
  /** `:=` declares the variables, whereas `=` changes existing ones. */
  readonly declares: boolean;
  readonly commands: readonly (readonly [Operand, ...Operand[]])[];
}

export interface Branch {
  readonly kind: 'if' | 'with' | 'range';
  readonly pipeline: Pipeline;
  readonly body: readonly Node[];
  readonly otherwise: readonly Node[];
}

export type Node =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'action'; readonly pipeline: Pipeline }
  | { readonly kind: 'break' | 'continue' }
  | Branch;

const GO_TOKENS = {
  space: /[ \t\r\n]+/y,
  trim: /-[ \t\r\n]/y,
  close: /\}\}|(?<=[ \t\r\n])-\}\}[ \t\r\n]*/y,
  comment: /\/\*.*?\*\//sy,
};
const LENIENT_TOKENS = {
  space: /\s+/y,
  trim: /-\s/y,
  close: /\}\}|(?<=\s)-\}\}\s*/y,
  comment: /\s*\/\*.*?\*\/(?=(?:\s+-?)?\}\})/sy,
};
const WORD = /[\p{L}_][\p{L}\p{N}_]*/uy;
const FIELD = /\.[\p{L}_][\p{L}\p{N}_]*/uy;
const VARIABLE = /\$[\p{L}\p{N}_]*/uy;
const DECLARATION = /(\$[\p{L}\p{N}_]*)\s*(?:,\s*(\$[\p{L}\p{N}_]*)\s*)?(:?=)/uy;
const NUMBER = /[+-]?(?:0[xob][\da-f]+|(?:\d[\d_]*(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)/iy;
const QUOTED = /"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)+'|`[^`]*`/y;
const ESCAPE = /\\(x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8}|[0-7]{3}|.)/g;
const ESCAPED = new Map([...'abfnrtv\\\'"'].map((c, at) => [c, '\x07\b\f\n\r\t\v\\\'"'[at]]));
const CONSTANTS = new Map([
  ['true', true],
  ['false', false],
  ['nil', null],
]);

export class TemplateSyntaxError extends TemplateError {
  /** Where the invalid action begins in the source. */
  readonly offset: number;

  constructor(message: string, offset: number) {
    super(message);
    this.offset = offset;
  }
}

/** @throws TemplateSyntaxError */
export function parseTemplate(source: string, dialect: Dialect): readonly Node[] {
  const parser = new Parser(source, dialect);
  try {
    if (source.length > dialect.sourceCharsMax)
      throw new TemplateError(`it is longer than ${dialect.sourceCharsMax} characters`);
    const { nodes, ending } = parser.nodes();
    if (ending !== undefined)
      throw new TemplateError(
        `{{${ending}}} has no if, with or range: remove it, or add the opening action`,
      );
    return nodes;
  } catch (error) {
    throw error instanceof TemplateError
      ? new TemplateSyntaxError(error.message, parser.actionOffset)
      : error;
  }
}

class Parser {
  readonly #source: string;
  readonly #dialect: Dialect;
  readonly #tokens: typeof GO_TOKENS;
  /** The variables of each enclosing branch. */
  readonly #scopes = [new Set(['$'])];
  #at = 0;
  #depth = 0;
  #loops = 0;
  actionOffset = 0;

  constructor(source: string, dialect: Dialect) {
    this.#source = source;
    this.#dialect = dialect;
    this.#tokens = dialect.isLenient ? LENIENT_TOKENS : GO_TOKENS;
  }

  /** Reads up to the end of the source, or up to and including the keyword of an `else` or `end`. */
  nodes(): { nodes: Node[]; ending?: 'else' | 'end' } {
    const nodes: Node[] = [];
    for (;;) {
      const open = this.#source.indexOf('{{', this.#at);
      const text = this.#source.slice(this.#at, open < 0 ? undefined : open);
      if (open < 0) return { nodes: [...nodes, { kind: 'text', text }] };
      this.actionOffset = open;
      this.#at = open + 2;
      const shown = this.#take(this.#tokens.trim) ? text.trimEnd() : text;
      if (shown !== '') nodes.push({ kind: 'text', text: shown });
      if (this.#take(this.#tokens.comment)) {
        this.#close();
        continue;
      }
      const word = this.#keyword(/(?:if|with|range|else|end|break|continue)\b/y);
      if (word === 'else' || word === 'end') return { nodes, ending: word };
      nodes.push(this.#action(word));
    }
  }

  #action(word: string | undefined): Node {
    if (word === 'if' || word === 'with' || word === 'range') return this.#branch(word);
    const isJump = word === 'break' || word === 'continue';
    if (isJump && this.#loops === 0) throw new TemplateError(`{{${word}}} is outside a range`);
    const node: Node = isJump ? { kind: word } : { kind: 'action', pipeline: this.#pipeline() };
    this.#close();
    return node;
  }

  #branch(kind: Branch['kind']): Branch {
    this.#enter();
    this.#scopes.push(new Set());
    const pipeline = this.#pipeline(kind === 'range');
    this.#close();
    const loops = kind === 'range' ? 1 : 0;
    this.#loops += loops;
    const first = this.nodes();
    this.#loops -= loops;
    const chained = first.ending === 'else' ? this.#keyword(/(?:if|with)\b/y) : undefined;
    let otherwise: readonly Node[] = [];
    // The chained branch reads the `end` that both share.
    if (chained !== undefined) otherwise = [this.#action(chained)];
    else {
      if (first.ending === 'else') this.#close();
      const last = first.ending === 'else' ? this.nodes() : { ...first, nodes: [] };
      if (last.ending !== 'end') throw new TemplateError(`{{${kind}}} has no {{end}}`);
      this.#close();
      otherwise = last.nodes;
    }
    this.#scopes.pop();
    this.#depth -= 1;
    return { kind, pipeline, body: first.nodes, otherwise };
  }

  #pipeline(isRange = false): Pipeline {
    this.#take(this.#tokens.space);
    const [, first, second, operator] = this.#take(DECLARATION) ?? [];
    if (second !== undefined && !isRange)
      throw new TemplateError('only range sets two variables: declare a single variable here');
    const variables = [first, second].filter((name) => name !== undefined);
    const commands = [this.#command()];
    while (this.#take(/\|/y)) commands.push(this.#command());
    const declares = operator === ':=';
    if (declares) for (const name of variables) this.#scopes.at(-1)?.add(name);
    for (const name of variables) this.#checkVariable(name);
    return { offset: this.actionOffset, variables, declares, commands };
  }

  #command(): [Operand, ...Operand[]] {
    this.#take(this.#tokens.space);
    const operands: [Operand, ...Operand[]] = [this.#operand()];
    while (this.#take(this.#tokens.space) && !this.#take(/(?=[|)]|-?\}\}|$)/y))
      operands.push(this.#operand());
    return operands;
  }

  #operand(): Operand {
    if (this.#take(/\(/y)) {
      this.#enter();
      const pipeline = this.#pipeline();
      if (!this.#take(/\)/y)) throw this.#unexpected("')'");
      this.#depth -= 1;
      return { kind: 'group', pipeline, fields: this.#fields() };
    }
    const literal = this.#take(QUOTED)?.[0] ?? this.#take(NUMBER)?.[0];
    if (literal !== undefined)
      return { kind: 'literal', value: readLiteral(literal, this.#dialect.isLenient), fields: [] };
    const variable = this.#take(VARIABLE)?.[0];
    if (variable !== undefined) this.#checkVariable(variable);
    const fields = this.#fields();
    if (variable !== undefined || fields.length > 0 || this.#take(/\./y))
      return { kind: 'variable', name: variable ?? '.', fields };
    const name = this.#take(WORD)?.[0];
    if (name === undefined) throw this.#unexpected('a value');
    if (CONSTANTS.has(name)) return { kind: 'literal', value: CONSTANTS.get(name), fields };
    if (this.#dialect.functions.has(name)) return { kind: 'function', name, fields };
    throw new TemplateError(
      `there is no function '${name}': a field begins with a dot, and the functions are ${[...this.#dialect.functions.keys()].join(', ')}`,
    );
  }

  #fields(): string[] {
    const fields: string[] = [];
    for (let field = this.#take(FIELD); field; field = this.#take(FIELD))
      fields.push(field[0].slice(1));
    return fields;
  }

  #checkVariable(name: string): void {
    if (!this.#scopes.some((scope) => scope.has(name)))
      throw new TemplateError(
        `${name} is not declared: declare the variable with := before using it`,
      );
  }

  #enter(): void {
    this.#depth += 1;
    if (this.#depth > DEPTH_MAX)
      throw new TemplateError(`it is nested more than ${DEPTH_MAX} levels deep`);
  }

  #keyword(pattern: RegExp): string | undefined {
    this.#take(this.#tokens.space);
    return this.#take(pattern)?.[0];
  }

  #close(): void {
    this.#take(this.#tokens.space);
    if (!this.#take(this.#tokens.close)) throw this.#unexpected("'}}'");
  }

  #unexpected(wanted: string): TemplateError {
    const rest = this.#source.slice(this.#at, this.#at + 20);
    return new TemplateError(`${wanted} is missing ${rest ? `before '${rest}'` : 'at the end'}`);
  }

  #take(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#source);
    this.#at += found?.[0].length ?? 0;
    return found;
  }
}

function readLiteral(literal: string, isLenient = false): string | number {
  const body = literal.slice(1, -1);
  if (literal[0] === '`') return body;
  if (literal[0] === '"') return readEscapes(body, isLenient);
  const number = literal[0] === "'" ? readCharacter(body) : readNumber(literal);
  if (Number.isFinite(number)) return number;
  throw new TemplateError(`${literal} is not a number or character: a string needs double quotes`);
}

function readCharacter(body: string): number {
  const [character, other] = readEscapes(body);
  return other === undefined ? (character?.codePointAt(0) ?? Number.NaN) : Number.NaN;
}

function readNumber(literal: string): number {
  const digits = literal.replace(/^[+-]|_/g, '').replace(/^0(?=\d+$)/, '0o');
  return (literal[0] === '-' ? -1 : 1) * Number(digits);
}

function readEscapes(body: string, isLenient = false): string {
  return body.replace(ESCAPE, (whole, code: string) => {
    if (isLenient && code === '/') return code;
    const point = /^\d{3}/.test(code)
      ? Number.parseInt(code, 8)
      : Number.parseInt(code.slice(1), 16);
    const character = point <= 0x10ffff ? String.fromCodePoint(point) : ESCAPED.get(code);
    if (character === undefined) throw new TemplateError(`${whole} is not a valid escape sequence`);
    return character;
  });
}
