import {
  getNodeValue,
  type Node,
  type ParseError,
  parseTree,
  printParseErrorCode,
} from 'jsonc-parser';
import { attempt } from './attempt.ts';
import { decodeText } from './text-encoding.ts';

/** The value is `undefined` if the file has only white space and comments. The caller adds the file's name to an error. */
export type EditedJson =
  { readonly value: unknown } | { readonly error: string; readonly line?: number };

const KEY_CHARS_SHOWN_MAX = 80;

const CAUSES: Record<ReturnType<typeof printParseErrorCode>, string> = {
  InvalidSymbol: 'unexpected text: put strings in double quotes, and begin comments with //',
  InvalidNumberFormat: 'malformed number',
  PropertyNameExpected: 'expected a key in double quotes',
  ValueExpected: 'expected a value',
  ColonExpected: "expected ':' after the key",
  CommaExpected: "expected ',' before this entry",
  CloseBraceExpected: "expected '}'",
  CloseBracketExpected: "expected ']'",
  EndOfFileExpected: 'unexpected text after the end of the JSON value',
  InvalidCommentToken: 'malformed comment',
  UnexpectedEndOfComment: "a comment lacks its closing '*/'",
  UnexpectedEndOfString: 'a string lacks its closing quote',
  UnexpectedEndOfNumber: 'malformed number',
  InvalidUnicode: '\\u must be followed by four hexadecimal digits',
  InvalidEscapeCharacter: 'unknown escape sequence: write a backslash as \\\\',
  InvalidCharacter: 'a string contains a control character: write a tab as \\t',
  '<unknown ParseErrorCode>': 'malformed JSON',
};

/** Parses a JSON file that a person has edited, and so allows comments and trailing commas. */
export function parseEditedJson(bytes: Uint8Array): EditedJson {
  const decoded = decodeText(bytes);
  if ('error' in decoded) return decoded;
  // The parser is recursive, and throws only if it overflows the stack.
  return attempt(() => parse(decoded.text)) ?? { error: 'its values are nested too deeply' };
}

function parse(text: string): EditedJson {
  const errors: ParseError[] = [];
  const tree = parseTree(text, errors, { allowTrailingComma: true, allowEmptyContent: true });
  const [first] = errors;
  const lineOf = ({ offset }: Node | ParseError) => text.slice(0, offset).split(/\r\n?|\n/).length;
  if (first !== undefined)
    return { error: CAUSES[printParseErrorCode(first.error)], line: lineOf(first) };
  const repeated = tree && findRepeatedKey(tree);
  if (repeated !== undefined) {
    const key = JSON.stringify(String(repeated.value).slice(0, KEY_CHARS_SHOWN_MAX));
    return { error: `duplicate key ${key}: remove one of them`, line: lineOf(repeated) };
  }
  // The library's own `parse` would let a key `__proto__` set the prototype. The tree's objects have none until cloned.
  return { value: tree && structuredClone(getNodeValue(tree)) };
}

function findRepeatedKey({ children = [] }: Node): Node | undefined {
  const names = new Set<unknown>();
  for (const child of children) {
    const key = child.type === 'property' ? child.children?.[0] : undefined;
    if (key !== undefined && names.has(key.value)) return key;
    if (key !== undefined) names.add(key.value);
    const inner = findRepeatedKey(child);
    if (inner !== undefined) return inner;
  }
  return undefined;
}
