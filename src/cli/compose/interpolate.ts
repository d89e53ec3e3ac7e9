import { specError } from '../error.ts';
import type { Budget } from './budget.ts';
import { assertAllSet, hasUnset, placeholderOf, restoreReferences } from './unset.ts';

/** Looks up a variable; `undefined` if it is not set. */
export type Variables = (name: string) => string | undefined;

const NAME = /^[_a-zA-Z][_a-zA-Z0-9]*/;
const NESTING_MAX = 16;
/** A `$` that starts no variable, as in bcrypt's `$2y$05$…`, or the name of another scheme of password hashes. */
const LITERAL_DOLLAR = /\$(?![A-Za-z_{])|\$(apr1|argon2(i|d|id)|scrypt|y|pbkdf2[\w-]*)\$/;

/** Spends the length of a value each time it is looked up. */
export function metered(variables: Variables, budget: Budget, where: string): Variables {
  return (name) => {
    const value = variables(name);
    budget.spend(where, 1, value?.length ?? 0);
    return value;
  };
}

/** For values that are used as they are: a lookup fails if an env file has derived the value from an unset variable. */
export function resolved(variables: Variables): Variables {
  return (name) => {
    const value = variables(name);
    assertAllSet(value, name);
    return value;
  };
}

export const escapeDollars = (text: string): string => text.replaceAll('$', '$$$$');

/** Whether the dollar signs of a text are part of a password or its hash, and not variables. */
export function hasLiteralDollars(text: string): boolean {
  const rest = text.replaceAll('$$', '');
  return !rest.includes('${') && LITERAL_DOLLAR.test(rest);
}

/**
 * Interpolates variables as in the compose specification: `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME-default}`,
 * `${NAME:?error}`, `${NAME?error}`, `${NAME:+other}`, `${NAME+other}`; `$$` is a dollar sign, and so is a `$` that starts
 * no variable. Defaults may contain variables. An unset variable leaves a placeholder for `assertAllSet`.
 *
 * @param where Path in the file, for messages.
 * @throws CliError CLI_SPEC for a malformed reference, or a missing variable with `?`.
 */
export function interpolate(text: string, variables: Variables, where: string): string {
  return interpolateUntil(text, { variables, where }, 0).value;
}

interface Context {
  readonly variables: Variables;
  readonly where: string;
}

/** Interpolates up to the end of the text, or, if nested, to the closing brace. */
function interpolateUntil(text: string, context: Context, depth: number): Interpolated {
  if (depth > NESTING_MAX)
    throw specError(context.where, `variables are nested more than ${NESTING_MAX} levels deep`);
  let value = '';
  let rest = text;
  for (;;) {
    const at = rest.search(depth > 0 ? /[$}]/ : /\$/);
    if (at < 0) return { value: value + rest, rest: '' };
    value += rest.slice(0, at);
    rest = rest.slice(at);
    if (rest.startsWith('}')) return { value, rest };
    if (rest.startsWith('$$')) {
      value += '$';
      rest = rest.slice(2);
      continue;
    }
    const one = rest.startsWith('${') ? braced(rest, context, depth) : plain(rest, context);
    value += one.value;
    rest = one.rest;
  }
}

interface Interpolated {
  readonly value: string;
  readonly rest: string;
}

function plain(text: string, context: Context): Interpolated {
  const name = NAME.exec(text.slice(1))?.[0] ?? '';
  return { value: name ? valueOfVariable(name, context) : '$', rest: text.slice(1 + name.length) };
}

function valueOfVariable(name: string, { variables }: Context): string {
  return variables(name) ?? placeholderOf(name);
}

function braced(text: string, context: Context, depth: number): Interpolated {
  const name = NAME.exec(text.slice(2))?.[0];
  if (name === undefined)
    throw specError(
      context.where,
      `missing variable name in '${text}': add the name, or write $$ for a literal $`,
    );
  const after = text.slice(2 + name.length);
  if (after.startsWith('}')) return { value: valueOfVariable(name, context), rest: after.slice(1) };
  const operator = /^:?[-?+]/.exec(after)?.[0];
  if (operator === undefined) throw specError(context.where, `missing '}' after '\${${name}'`);
  const value = context.variables(name);
  const isSet = value !== undefined && !(operator.startsWith(':') && value === '');
  const isUsed = isSet === operator.endsWith('+');
  // An unused alternative is parsed only to find its end: none of its variables is missing.
  const inner = isUsed ? context : { ...context, variables: () => 'unused' };
  const alternative = alternativeOf(after.slice(operator.length), inner, depth);
  if (!alternative.rest.startsWith('}'))
    throw specError(context.where, `missing '}' after '\${${name}'`);
  const rest = alternative.rest.slice(1);
  // Whether the value is empty depends on a variable that is not set.
  if (operator === ':+' && hasUnset(value)) return { value: value ?? '', rest };
  if (isUsed && operator.endsWith('?')) {
    const hint = alternative.value === '' ? '' : `: ${restoreReferences(alternative.value)}`;
    throw specError(context.where, `required variable ${name} is missing a value${hint}`);
  }
  return { value: isUsed ? alternative.value : (value ?? ''), rest };
}

/** The text after an operator. `docker stack deploy` takes it literally, so files have unescaped hashes there. */
function alternativeOf(text: string, context: Context, depth: number): Interpolated {
  const [value = ''] = text.split('}', 1);
  if (hasLiteralDollars(value)) return { value, rest: text.slice(value.length) };
  return interpolateUntil(text, context, depth + 1);
}

/** Interpolates all strings in a YAML tree except keys. */
export function interpolateTree(tree: unknown, variables: Variables, where = ''): unknown {
  if (typeof tree === 'string') return interpolate(tree, variables, where);
  if (Array.isArray(tree))
    return tree.map((one, at) => interpolateTree(one, variables, `${where}[${at}]`));
  if (typeof tree !== 'object' || tree === null) return tree;
  return Object.fromEntries(
    Object.entries(tree).map(([key, one]) => [
      key,
      interpolateTree(one, variables, where === '' ? key : `${where}.${key}`),
    ]),
  );
}
