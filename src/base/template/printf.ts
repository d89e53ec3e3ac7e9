import { printable } from '../printable.ts';
import { checkLength, isComposite, scalarOf, show, type Value } from './value.ts';

const VERB = /%([-+# 0]{0,5})(\*|\d{0,7})(?:\.(\*|\d{0,7}))?(.?)/gsu;
const RADIXES: Readonly<Record<string, number>> = { d: 10, b: 2, o: 8, x: 16, X: 16 };
const QUOTED: Readonly<Record<string, string>> = { '\n': 'n', '\r': 'r', '\t': 't' };

interface Verb {
  readonly letter: string;
  readonly flags: string;
  readonly width: number;
  readonly precision: number | undefined;
}

/** Formats as Go's `fmt.Sprintf` does, which reports a wrong argument in its result. `check` limits the length. */
export function printf(format: string, args: readonly Value[], check = checkLength): string {
  let used = 0;
  let chars = 0;
  const size = (digits: string) =>
    digits === '*' ? Math.trunc(Number(scalarOf(args[used++]))) || 0 : Number(digits);
  const text = format.replace(VERB, (_, flags: string, width, precision, letter: string) => {
    if (letter === '%') return '%';
    if (letter === '') return '%!(NOVERB)';
    const verb = {
      letter,
      flags,
      width: size(width),
      precision: precision === undefined ? undefined : Math.max(0, size(precision)),
    };
    if (used >= args.length) return `%!${letter}(MISSING)`;
    const value = args[used++];
    const isBytes = isComposite(value) && value.kind === 'list' && value.text !== undefined;
    return show(isBytes && 'sqxX'.includes(letter) ? value.text : value, flags === '+', (leaf) => {
      check(chars + Math.abs(verb.width) + (verb.precision ?? 0));
      const part = pad(formatLeaf(leaf, verb) ?? `%!${letter}(${withType(leaf)})`, verb);
      chars += part.length;
      return part;
    });
  });
  const extra = args.slice(used);
  return extra.length === 0 ? text : `${text}%!(EXTRA ${extra.map(withType).join(', ')})`;
}

function withType(value: Value): string {
  const types: Record<string, string> = { string: 'string', boolean: 'bool', number: 'int' };
  const type = types[typeof scalarOf(value)];
  return type === undefined ? show(value) : `${type}=${show(value)}`;
}

/** Returns `undefined` if the verb does not fit the value. */
function formatLeaf(value: Value, verb: Verb): string | undefined {
  const { letter, precision } = verb;
  const scalar = scalarOf(value);
  const isText = typeof scalar === 'string' || isComposite(value);
  if (letter === 'v' || letter === 's') {
    if (isText) return precision === undefined ? show(value) : cut(show(value), precision);
    return letter === 'v' ? show(value) : undefined;
  }
  if (letter === 'q' && isText) return quote(typeof scalar === 'string' ? scalar : show(value));
  if (typeof scalar === 'number') return formatNumber(scalar, verb);
  if (typeof scalar === 'string' && 'xX'.includes(letter))
    return inCase(Buffer.from(scalar).toString('hex'), letter);
  return typeof scalar === 'boolean' && letter === 't' ? String(scalar) : undefined;
}

const cut = (text: string, count: number) => [...text.slice(0, 2 * count)].slice(0, count).join('');
const inCase = (text: string, letter: string) => (letter < 'a' ? text.toUpperCase() : text);
const quote = (text: string) =>
  `"${printable(text.replace(/["\\\n\r\t]/g, (character) => `\\${QUOTED[character] ?? character}`))}"`;

function formatNumber(number: number, { letter, flags, precision }: Verb): string | undefined {
  const sign = number < 0 ? '-' : (/[+ ]/.exec(flags)?.[0] ?? '');
  const size = Math.abs(number);
  const decimals = Math.min(precision ?? 6, 100);
  if (letter === 'f' || letter === 'F') return sign + size.toFixed(decimals);
  if (letter === 'e' || letter === 'E')
    return sign + inCase(size.toExponential(decimals).replace(/([+-])(\d)$/, '$10$2'), letter);
  if (letter === 'g') return sign + Number(precision ? size.toPrecision(decimals) : size);
  if (!Number.isInteger(number)) return undefined;
  if (letter === 'c' && size <= 0x10ffff) return printable(String.fromCodePoint(size));
  const radix = RADIXES[letter];
  if (radix === undefined) return undefined;
  const prefix = flags.includes('#') && radix !== 10 ? `0${letter === 'o' ? '' : letter}` : '';
  return sign + prefix + inCase(size.toString(radix), letter).padStart(precision ?? 0, '0');
}

function pad(text: string, { flags, width }: Verb): string {
  const count = width === 0 ? 0 : Math.abs(width) - [...text.slice(0, 2 * Math.abs(width))].length;
  if (count <= 0) return text;
  if (flags.includes('-') || width < 0) return text + ' '.repeat(count);
  if (!flags.includes('0')) return ' '.repeat(count) + text;
  return text.replace(/^[+-]?/, (sign) => sign + '0'.repeat(count));
}
