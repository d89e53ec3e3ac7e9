import { relative } from 'node:path';
import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  parseAllDocuments,
  type ScalarTag,
  type YAMLError,
} from 'yaml';
import { specError } from '../error.js';
import { formatPath, type Location } from './locations.js';
import { isTree, type KeyPath, type Layer, withoutKeys } from './merge.js';
import { readText } from './read-text.js';

const COMPOSE_BYTES_MAX = 4 << 20;
/** Limits after the expansion of aliases. */
const VALUES_MAX = 200_000;
const DEPTH_MAX = 64;

const INTEGER = { tag: 'tag:yaml.org,2002:int', default: true } as const;
const INTEGER_TAGS: readonly ScalarTag[] = [
  // Ids and keys that would lose digits as a double.
  { ...INTEGER, test: /^-?\d{16,}$/, resolve: (text) => text },
  // `0440` is octal, as in YAML 1.1 and docker.
  { ...INTEGER, test: /^0[0-7]+$/, resolve: (text) => Number.parseInt(text, 8) },
];

const YAML_ERRORS: Partial<Record<YAMLError['code'], string>> = {
  TAB_AS_INDENT: 'indented with a tab: use spaces',
  MULTILINE_IMPLICIT_KEY: "expected 'key: value', with a colon and an ordinary space",
  DUPLICATE_KEY: 'duplicate key: remove one of them',
};

/** Name of a file in messages. */
export function nameOfFile(path: string): string {
  if (path === '-') return 'standard input';
  const near = relative('.', path);
  return near.startsWith('..') ? path : near;
}

/** Reads the first document of a compose file or scenario, without interpolation. @throws CliError CLI_SPEC */
export function readYamlFile(
  path: string,
  warn: (message: string) => void,
  mainKey = 'services',
): Layer {
  const name = nameOfFile(path);
  const lineCounter = new LineCounter();
  const lineAt = (offset: number) => `${name}:${lineCounter.linePos(offset).line}`;
  const text = readText(path, COMPOSE_BYTES_MAX, false).replaceAll(/\r\n?/g, '\n');
  const [document, second] = parseAllDocuments(text, {
    merge: true,
    lineCounter,
    prettyErrors: false,
    logLevel: 'error',
    customTags: (tags) => [...INTEGER_TAGS, ...tags],
  }).filter(
    ({ contents, errors }) => errors.length > 0 || !isScalar(contents) || contents.value !== null,
  );
  if (document === undefined) throw specError(name, `the file is empty: it must define ${mainKey}`);
  const [error] = document.errors;
  if (error !== undefined)
    throw specError(
      lineAt(error.pos[0]),
      YAML_ERRORS[error.code] ?? `invalid YAML: ${error.message}`,
    );
  if (second !== undefined) warn(`${name}: only the first of several YAML documents is used`);
  const index = new KeyIndex(document, lineAt);
  const tree = valueOfDocument(document, name);
  if (!isTree(tree)) throw specError(name, `the file must be a mapping with ${mainKey}`);
  return {
    tree: withoutKeys(tree, index.reset),
    replaced: [...index.reset, ...index.overridden],
    locations: index.locations,
  };
}

function valueOfDocument(document: Document, name: string): unknown {
  try {
    return document.toJS({ maxAliasCount: VALUES_MAX });
  } catch (error) {
    throw specError(name, `invalid YAML: ${(error as Error).message}`);
  }
}

/** Lines and tags of all keys of a document, with aliases and `<<` expanded. */
class KeyIndex {
  readonly locations: Location[] = [];
  readonly reset: KeyPath[] = [];
  readonly overridden: KeyPath[] = [];
  readonly #document: Document;
  readonly #lineAt: (offset: number) => string;
  readonly #anchors = new Map<unknown, unknown>();
  #values = 0;

  constructor(document: Document, lineAt: (offset: number) => string) {
    this.#document = document;
    this.#lineAt = lineAt;
    this.#visit(document.contents, []);
  }

  #lineOf(node: unknown): string {
    return this.#lineAt((isNode(node) && node.range?.[0]) || 0);
  }

  #resolve(node: unknown, depth: number): unknown {
    if (depth > DEPTH_MAX || ++this.#values > VALUES_MAX)
      throw specError(
        this.#lineOf(node),
        'too many or too deeply nested values: check the aliases',
      );
    if (!isAlias(node)) return node;
    const anchor = this.#anchors.get(node) ?? node.resolve(this.#document);
    if (anchor === undefined)
      throw specError(
        this.#lineOf(node),
        `no anchor &${node.source} precedes this alias: define it, or quote the value`,
      );
    this.#anchors.set(node, anchor);
    return anchor;
  }

  #visit(value: unknown, path: KeyPath): void {
    const node = this.#resolve(value, path.length);
    if (!isNode(node)) return;
    if (node.tag === '!reset') this.reset.push(path);
    else if (node.tag === '!override') this.overridden.push(path);
    else if (node.tag?.startsWith('!') && node.tag !== '!')
      throw specError(this.#lineOf(node), "unknown tag: quote a value that starts with '!'");
    if (isMap(node)) this.#visitMapping(node, path, new Set(), path.length);
    if (isSeq(node))
      for (const [at, item] of node.items.entries()) this.#visitEntry(item, item, [...path, at]);
  }

  #visitEntry(key: unknown, value: unknown, path: KeyPath): void {
    this.locations.push({ path: formatPath(path), line: this.#lineOf(key) });
    this.#visit(value, path);
  }

  /** @param seen Keys that take precedence over those of a mapping merged by `<<`. */
  #visitMapping(source: unknown, path: KeyPath, seen: Set<string>, depth: number): void {
    const node = this.#resolve(source, depth);
    if (!isMap(node)) throw specError(this.#lineOf(source), "'<<' merges only mappings");
    const merged: unknown[] = [];
    for (const { key, value } of node.items) {
      const name = this.#resolve(key, depth);
      if (!isScalar(name))
        throw specError(
          this.#lineOf(key),
          "a key must be text: quote a value that starts with '{{'",
        );
      if (name.source === '<<' && name.type === 'PLAIN') merged.push(this.#resolve(value, depth));
      else if (!seen.has(String(name.value))) {
        seen.add(String(name.value));
        this.#visitEntry(key, value, [...path, String(name.value)]);
      }
    }
    for (const one of merged.flatMap((each) => (isSeq(each) ? each.items : [each])))
      this.#visitMapping(one, path, seen, depth + 1);
  }
}
