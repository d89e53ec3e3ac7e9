import { resolve } from 'node:path';
import { splitPair } from '../../base/split-pair.ts';
import type { Warn } from '../../model/warnings.ts';
import { type CliError, specError } from '../error.ts';
import type { Budget } from './budget.ts';
import {
  escapeDollars,
  hasLiteralDollars,
  interpolate,
  metered,
  type Variables,
} from './interpolate.ts';
import { aboutKey } from './locations.ts';
import type { ComposeService } from './model.ts';
import { inputName, readText } from './read-text.ts';

const ENV_BYTES_MAX = 1 << 20;

/** All files of one input share this state. */
export interface EnvFileReading {
  readonly budget: Budget;
  readonly warn: Warn;
  /** The values of files that are already read, by path. Reading `A=$A,b` again would append twice. */
  readonly knownEnvFiles?: ReadonlyMap<string, ReadonlyMap<string, string>> | undefined;
}

/** Variables for interpolation: those of `outer`, else those of `paths`, by default `.env` in `folder`. */
export function readVariables(
  folder: string,
  paths: readonly string[] | undefined,
  outer: Variables,
  reading: EnvFileReading,
): Variables {
  const values = new Map<string, string>();
  // Other programs often share a `.env`, so only a variable that is used must have one value.
  const conflicts = new Map<string, CliError>();
  for (const path of paths ?? [resolve(folder, '.env')])
    addEnvFile(values, { path, required: paths !== undefined }, outer, reading, conflicts);
  return (name) => {
    const given = outer(name);
    if (given === undefined && conflicts.has(name)) throw conflicts.get(name);
    return given ?? values.get(name);
  };
}

/** Variables of a service's `env_file`, overridden by its `environment`; `null` for a bare name that is not set. */
export function readEnvironment(
  { env_file: files = [], environment = {} }: ComposeService,
  where: string,
  outer: Variables,
  reading: EnvFileReading,
): ComposeService['environment'] {
  const { budget, warn } = reading;
  const shell = metered(outer, budget, where);
  const values = new Map<string, string>();
  aboutKey(`${where}.env_file`, () => {
    for (const file of files) {
      if (file.format === 'raw') {
        for (const [name, value] of parseRaw(readSpending(file, budget), file.path, shell))
          values.set(name, value);
        continue;
      }
      const known = reading.knownEnvFiles?.get(file.path);
      if (known !== undefined) {
        budget.spend(where, known.size, 0);
        for (const [name, value] of known) values.set(name, value);
        continue;
      }
      const [differs] = addEnvFile(values, file, outer, reading);
      if (differs !== undefined)
        warn(
          `${file.path}: 'docker stack deploy' reads ${differs} literally, with quotes, comments and $`,
          'ambiguous_value',
        );
    }
  });
  const own = Object.entries(environment).map(
    ([name, value]) => [name, value ?? shell(name) ?? null] as const,
  );
  return values.size + own.length === 0 ? undefined : Object.fromEntries([...values, ...own]);
}

/** Labels of a service's `label_file`, which has the format of an env file, overridden by its `labels`. */
export function readLabels(
  { label_file: paths, labels }: ComposeService,
  where: string,
  reading: EnvFileReading,
): ComposeService['labels'] {
  if (paths === undefined) return labels;
  const values = new Map<string, string>();
  aboutKey(`${where}.label_file`, () => {
    for (const path of paths)
      addEnvFile(values, { path, required: true }, () => undefined, reading);
  });
  return { ...Object.fromEntries(values), ...labels };
}

function readSpending({ path, required }: EnvFile, budget: Budget): string {
  const text = readText(path, ENV_BYTES_MAX, !required);
  // An optional file may not exist, and an error must not name it then.
  budget.spendFile(text === '' ? '' : inputName(path), text.length);
  // Comments are cheap, but each other line may become a value.
  budget.spend(inputName(path), text.match(/^[ \t]*[^#\s]/gm)?.length ?? 0, 0);
  return text;
}

interface EnvFile {
  readonly path: string;
  readonly required: boolean;
}

/**
 * Reads an env file whose values take precedence over `fallback`, also where the file itself uses them.
 *
 * @param fallback Gets the values of the earlier lines, on which its result may depend.
 */
export function readEnvValues(
  path: string,
  fallback: (name: string, earlier: ReadonlyMap<string, string>) => string | undefined,
  reading: EnvFileReading,
): ReadonlyMap<string, string> {
  const values = new Map<string, string>();
  addEnvFile(values, { path, required: true }, (name) => fallback(name, values), reading);
  return values;
}

/**
 * Adds the variables of a file to `values`. References are looked up in `outer`, then in earlier lines and files.
 *
 * @param conflicts Collects the errors about variables that the file sets twice. Without it, they are thrown.
 * @returns Names for which `docker stack deploy` reads another value.
 */
function addEnvFile(
  values: Map<string, string>,
  file: EnvFile,
  outer: Variables,
  { budget, warn }: EnvFileReading,
  conflicts?: Map<string, CliError>,
): readonly string[] {
  const source = inputName(file.path);
  const shell = metered(outer, budget, source);
  const variables = metered((name) => outer(name) ?? values.get(name), budget, source);
  const differing: string[] = [];
  const own = new Map<string, string>();
  for (const entry of parseEnvFile(readSpending(file, budget), source, warn)) {
    const { name, template, literal, where } = entry;
    // A bare name, or a value such as `$PATH:/opt`, overrides an earlier line on purpose.
    let isDerived = template === undefined;
    const lookUp: Variables = (other) => {
      isDerived ||= other === name;
      return variables(other);
    };
    const value = template === undefined ? shell(name) : interpolate(template, lookUp, where);
    if (value === undefined) continue;
    if (value.length > ENV_BYTES_MAX)
      throw specError(where, `the value of ${name} is longer than ${ENV_BYTES_MAX} characters`);
    if (!own.has(name)) conflicts?.delete(name);
    else if (!isDerived && losesValue(own.get(name), value)) {
      if (conflicts === undefined) throw setTwice(where, name);
      conflicts.getOrInsertComputed(name, () => setTwice(where, name));
    }
    own.set(name, value);
    values.set(name, value);
    if (template !== undefined && value !== literal) differing.push(name);
  }
  return differing;
}

/** A line may repeat a value, or fill in one that a template has left empty. */
const losesValue = (earlier: string | undefined, later: string) => !!earlier && earlier !== later;

const setTwice = (where: string, name: string) =>
  specError(
    where,
    `${name} is set twice, with different values: remove one of them, or move the later one to a second file`,
  );

/** With `format: raw` the text after `=` is the value, as `docker run --env-file` reads it. */
export function readRawEnvFile(
  { path, required }: EnvFile,
  outer: Variables,
): ReadonlyMap<string, string> {
  return parseRaw(readText(path, ENV_BYTES_MAX, !required), inputName(path), outer);
}

function parseRaw(source: string, path: string, outer: Variables): ReadonlyMap<string, string> {
  const values = new Map<string, string>();
  for (const [at, line] of source.split(/\r\n?|\n/).entries()) {
    const text = line.trimStart();
    if (text === '' || text.startsWith('#')) continue;
    const [key, given] = splitPair(text, undefined);
    const name = given === undefined ? key.trimEnd() : key;
    const value = given ?? outer(name);
    if (name === '' || /\s/.test(name))
      throw specError(
        `${path}:${at + 1}`,
        `'${name}' is not a variable name: write NAME=VALUE, without spaces in the name`,
      );
    if (given !== undefined && losesValue(values.get(name), given))
      throw setTwice(`${path}:${at + 1}`, name);
    if (value !== undefined) values.set(name, value);
  }
  return values;
}

/** A variable of an env file, before variables in its value are substituted. */
export interface EnvEntry {
  readonly name: string;
  /** File and line. */
  readonly where: string;
  /**
   * The value is in the syntax of `interpolate`. It is `undefined` for a bare name, whose value comes from the
   * environment.
   */
  readonly template: string | undefined;
  /** The value as `docker stack deploy` reads it: the rest of the line, with quotes and comments. */
  readonly literal: string | undefined;
}

const EXPORT = /^export[ \t]+(?=[^=:\s])/;
/** The Compose specification lets `:` separate like `=`. */
const NAME = /^([\p{L}\p{N}_.[\]-]*)[ \t]*([=:]|$)[ \t]*/u;
/** A quoted value, which may span lines, up to its quote without a backslash. */
const QUOTED = { '"': /^"((?:[^"\\]|\\[\s\S])*)"/, "'": /^'((?:[^'\\]|\\[\s\S])*)'/ } as const;
const ESCAPES: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '"': '"',
  '\\': '\\',
  $: '$$',
};

/**
 * Parses an env file by the rules of the Compose specification: `#` starts a comment at the start of a line or after a space;
 * single quotes keep the text, double quotes allow escapes; unquoted and double-quoted values may refer to variables.
 *
 * @throws CliError CLI_SPEC with the line.
 */
export function parseEnvFile(text: string, path: string, warn: Warn): readonly EnvEntry[] {
  const entries: EnvEntry[] = [];
  const source = text.replaceAll(/\r\n?/g, '\n');
  let offset = 0;
  for (let number = 1; offset < source.length; number += 1) {
    const lineEnd = endOfLine(source, offset);
    const start = source.slice(offset, lineEnd).trimStart();
    offset = lineEnd + 1;
    if (start === '' || start.startsWith('#')) continue;
    const where = `${path}:${number}`;
    const declaration = start.replace(EXPORT, '');
    const found = NAME.exec(declaration.trimEnd());
    if (found === null || found[1] === '')
      throw specError(where, `'${start.slice(0, 60)}' is not NAME=VALUE`);
    const [head, name = '', separator] = found;
    if (separator === '') {
      entries.push({ name, where, template: undefined, literal: undefined });
      continue;
    }
    const valueOffset = lineEnd - declaration.length + head.length;
    const literal = declaration.slice(declaration.indexOf(separator ?? '') + 1);
    const quote = source[valueOffset];
    if (valueOffset < lineEnd && (quote === '"' || quote === "'")) {
      const quoted = QUOTED[quote].exec(source.slice(valueOffset));
      if (quoted === null) throw specError(where, `the value of ${name} has no closing ${quote}`);
      const [whole, content = ''] = quoted;
      const template =
        quote === '"' ? unescaped(content) : escapeDollars(content.replaceAll("\\'", "'"));
      entries.push({ name, where, template, literal });
      number += whole.split('\n').length - 1;
      offset = valueOffset + whole.length;
      const restEnd = endOfLine(source, offset);
      if (!/^\s*(#.*)?$/.test(source.slice(offset, restEnd)))
        warn(`${where}: text after the closing quote of ${name} is ignored`, 'ignored_like_docker');
      offset = restEnd + 1;
      continue;
    }
    const value = literal.replace(/[ \t]#.*/s, '').trim();
    entries.push({ name, where, template: keepHashes(value), literal });
  }
  return entries;
}

function endOfLine(source: string, offset: number): number {
  const end = source.indexOf('\n', offset);
  return end < 0 ? source.length : end;
}

function unescaped(content: string): string {
  const text = content.replaceAll(/\\(0[0-7]{1,3}|[\s\S])/g, (whole, code: string) =>
    code.length > 1 ? String.fromCharCode(Number.parseInt(code, 8)) : (ESCAPES[code] ?? whole),
  );
  return keepHashes(text);
}

/** No dollar sign of a password hash starts a variable. */
function keepHashes(value: string): string {
  return hasLiteralDollars(value) ? escapeDollars(value) : value;
}
