import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  type Pair,
  type Scalar,
  visit,
} from 'yaml';
import { specError } from '../error.ts';
import type { Budget } from './budget.ts';
import type { Location, Locator } from './locations.ts';
import { NONE_REPLACED, type Replaced } from './merge.ts';

export const DEPTH_MAX = 64;
export const TOO_DEEP = 'too many or too deeply nested values: check the brackets and aliases';
/** YAML's own limit for a key without `?`. */
const KEY_CHARS_MAX = 1_024;
const KNOWN_TAG = /^(!|!reset|!override|tag:yaml\.org,2002:(str|int|float|bool|null|map|seq))$/;

/** The keys and list indexes that lead to a value. */
export type KeyPath = readonly (string | number)[];

interface Converted {
  readonly value: unknown;
  readonly replaced: Replaced;
}

/** Holds where a value starts in the file, and its entries by the next part of a path, such as `.ports` or `[0]`. */
interface Position {
  readonly offset: number;
  entries?: Map<string, Position>;
}

/**
 * The value of a YAML document, with aliases and `<<` expanded and without the keys that are tagged `!reset`. The
 * library's own conversion searches the whole document for each alias.
 */
export class YamlTree implements Converted {
  readonly value: unknown;
  readonly replaced: Replaced;
  readonly #root: Position = { offset: 0 };
  /** The node that each alias refers to. */
  readonly #targets = new Map<unknown, unknown>();
  readonly #lineAt: (offset: number) => string;
  readonly #budget: Budget;
  readonly #isText: (path: KeyPath) => boolean;
  /** Where the value that is being converted is used, which for an alias differs from where it is written. */
  readonly #path: (string | number)[] = [];

  /**
   * @param isText At these paths, a scalar such as `007`, `1.10` or `True` becomes a string to keep its spelling.
   * @throws CliError CLI_SPEC with the line.
   */
  constructor(
    document: Document,
    lineAt: (offset: number) => string,
    budget: Budget,
    isText: (path: KeyPath) => boolean,
  ) {
    this.#isText = isText;
    this.#lineAt = lineAt;
    this.#budget = budget;
    const anchors = new Map<string, unknown>();
    visit(document, {
      Node: (_key, node) => {
        if (isAlias(node)) this.#targets.set(node, anchors.get(node.source));
        else if (node.anchor !== undefined) anchors.set(node.anchor, node);
      },
    });
    const { value, replaced } = this.#convert(document.contents, this.#root, 0);
    this.value = value;
    this.replaced = replaced;
  }

  readonly locate: Locator = (path) => this.#search(this.#root, `.${path}`);

  /** A key may contain dots, so several entries can match the start of a path. */
  #search({ entries }: Position, path: string): Location | undefined {
    let best: Location | undefined;
    for (const [part, position] of entries ?? []) {
      if (!path.startsWith(part) || !'.['.includes(path.charAt(part.length))) continue;
      const rest = path.slice(part.length);
      const found = this.#search(position, rest) ?? {
        line: this.#lineAt(position.offset),
        missingChars: rest.length,
      };
      if (best === undefined || found.missingChars < best.missingChars) best = found;
    }
    return best;
  }

  #lineOf(node: unknown): string {
    return this.#lineAt(offsetOf(node));
  }

  #resolve(node: unknown, depth: number): unknown {
    if (depth > DEPTH_MAX) throw specError(this.#lineOf(node), TOO_DEEP);
    if (!isAlias(node)) return node;
    const target = this.#targets.get(node);
    if (target !== undefined) return target;
    throw specError(
      this.#lineOf(node),
      `no anchor &${node.source} precedes this alias: define it, or quote the value`,
    );
  }

  #tagOf(source: unknown): string | undefined {
    const node = this.#resolve(source, 0);
    return isNode(node) ? node.tag : undefined;
  }

  #convert(source: unknown, position: Position, depth: number): Converted {
    const node = this.#resolve(source, depth);
    if (!KNOWN_TAG.test(this.#tagOf(node) ?? '!'))
      throw specError(this.#lineOf(node), "unknown tag: quote a value that starts with '!'");
    const below = (part: string | number, key: unknown, value: unknown) => {
      const entry = { offset: offsetOf(key) };
      position.entries ??= new Map();
      position.entries.set(typeof part === 'number' ? `[${part}]` : `.${part}`, entry);
      this.#path.push(part);
      const converted = this.#convert(value, entry, depth + 1);
      this.#path.pop();
      return converted;
    };
    if (isSeq(node)) {
      this.#budget.spend(this.#lineOf(source), node.items.length, 0);
      const items = node.items.filter((item) => this.#tagOf(item) !== '!reset');
      const value = items.map((item, at) => below(at, item, item).value);
      return { value, replaced: NONE_REPLACED };
    }
    if (!isMap(node)) {
      const value = isScalar(node) ? this.#readScalar(node) : null;
      if (typeof value === 'string') this.#budget.spend(this.#lineOf(source), 0, value.length);
      return { value, replaced: NONE_REPLACED };
    }
    const entries: [string, unknown][] = [];
    const replaced = new Map<string, Replaced | true>();
    for (const [name, { key, value }] of this.#pairsOf(source, depth)) {
      const tag = this.#tagOf(value);
      const inner = below(name, key, value);
      if (tag !== '!reset') entries.push([name, inner.value]);
      if (tag === '!reset' || tag === '!override') replaced.set(name, true);
      else if (inner.replaced.size > 0) replaced.set(name, inner.replaced);
    }
    return { value: Object.fromEntries(entries), replaced };
  }

  #readScalar({ value, source }: Scalar): unknown {
    const isRetyped = typeof value === 'number' || typeof value === 'boolean';
    return isRetyped && String(value) !== source && this.#isText(this.#path) ? source : value;
  }

  /** The pairs of a mapping by key. Its own take precedence over those of `<<`, and earlier merged ones over later. */
  #pairsOf(source: unknown, depth: number): ReadonlyMap<string, Pair> {
    const node = this.#resolve(source, depth);
    const line = this.#lineOf(source);
    if (!isMap(node))
      throw specError(line, "'<<' merges only mappings: give it a mapping, or the alias of one");
    const pairs = new Map<string, Pair>();
    const own = new Set<string>();
    const contested = new Map<string, Pair>();
    for (const pair of node.items) {
      const name = this.#nameOf(pair.key);
      this.#budget.spend(line, 1, name?.length ?? 0);
      if (name === undefined) {
        for (const [key, merged] of this.#mergedPairs(pair.value, depth + 1))
          if (differ(pairs.getOrInsert(key, merged), merged)) contested.set(key, pair);
        continue;
      }
      if (own.has(name))
        throw specError(this.#lineOf(pair.key), `duplicate key '${name}': remove one of them`);
      own.add(name);
      pairs.set(name, pair);
    }
    // YAML forbids a second `<<`, so it defines no precedence. Many files have one, which is harmless without overlap.
    for (const [name, pair] of contested)
      if (!own.has(name))
        throw specError(
          this.#lineOf(pair.key),
          `duplicate key '<<', and both set '${name}': write '<<: [*a, *b]', in which the first takes precedence`,
        );
    return pairs;
  }

  #mergedPairs(source: unknown, depth: number): ReadonlyMap<string, Pair> {
    const node = this.#resolve(source, depth);
    const mappings = isSeq(node) ? node.items : [source];
    this.#budget.spend(this.#lineOf(source), mappings.length, 0);
    const pairs = new Map<string, Pair>();
    for (const mapping of mappings)
      for (const [name, pair] of this.#pairsOf(mapping, depth)) pairs.getOrInsert(name, pair);
    return pairs;
  }

  /** Returns `undefined` for the merge key `<<`. */
  #nameOf(key: unknown): string | undefined {
    const node = this.#resolve(key, 0);
    if (!isScalar(node))
      throw specError(
        this.#lineOf(key),
        "a key must be a string: quote a value that starts with '{{'",
      );
    if (node.source === '<<' && node.type === 'PLAIN') return undefined;
    const name = node.source ?? '';
    if (name.length > KEY_CHARS_MAX)
      throw specError(this.#lineOf(key), `a key can have at most ${KEY_CHARS_MAX} characters`);
    return name;
  }
}

const offsetOf = (node: unknown) => (isNode(node) && node.range?.[0]) || 0;

const differ = ({ value: a }: Pair, { value: b }: Pair) =>
  a !== b && !(isScalar(a) && isScalar(b) && a.source === b.source);
