import ipaddr from 'ipaddr.js';
import { compilePattern, type Pattern } from '../base/pattern.ts';
import type { NodeObject } from './swarm-model.ts';

/** Longest value of one constraint, in characters. */
const CONSTRAINT_CHARS_MAX = 1_024;
/** Placement preferences of a service; each is a level of the scheduler's recursion. */
export const PREFERENCES_MAX = 64;
/** All constraints of a service that have a glob or a regular expression. */
const PATTERN_CHARS_MAX = 8_192;
/** Length to which labels and names are truncated before matching. */
const SUBJECT_CHARS_MAX = 128;

const KEY = /^[a-z_][a-z0-9\-_.]+$/i;
const VALUE = /^[a-z0-9:\-_\s.*/()?+[\]\\^$|]+$/i;
const OPERATORS = ['==', '!='] as const;
const NODE_LABEL = 'node.labels.';
const ENGINE_LABEL = 'engine.labels.';
export const LABEL_PREFIXES: readonly string[] = [NODE_LABEL, ENGINE_LABEL];
/** The keys besides labels that `satisfies` knows. */
export const NODE_KEYS: readonly string[] = [
  'node',
  'node.id',
  'node.hostname',
  'node.role',
  'node.ip',
  'node.platform.os',
  'node.platform.arch',
];

export const isLabelKey = (key: string): boolean =>
  LABEL_PREFIXES.some((one) => key.length > one.length && key.toLowerCase().startsWith(one));

export const isAddressValue = (value: string): boolean =>
  ipaddr.isValidCIDR(value) || ipaddr.isValid(value);

/** A placement constraint: a requirement, or a preference if it is soft. */
export interface Constraint {
  readonly key: string;
  readonly isEqual: boolean;
  /** Ignored if no node satisfies it: `==~` and `!=~` of the classic Swarm. */
  readonly isSoft: boolean;
  readonly value: string;
  /** Present if the value is a glob (`ssd*`) or a regular expression (`/^ssd[12]$/`). */
  readonly pattern?: Pattern;
  /** A missing label matches nothing. Otherwise it is matched as an empty one. */
  readonly needsLabel?: true;
}

export interface Placement {
  readonly constraints?: readonly string[];
  readonly needsLabels?: true;
}

/**
 * Parses a constraint of Docker, such as `node.labels.zone==a`, or of the classic Swarm: `*` matches any characters,
 * `/…/` is a regular expression, `==~` and `!=~` are soft.
 *
 * @returns An error message if the constraint is invalid, which begins with Docker's where one exists.
 */
export function parseConstraint(text: string): Constraint | string {
  const operator = OPERATORS.find((each) => text.includes(each));
  if (operator === undefined) {
    const hint = text.includes('=') ? `: did you mean '${text.replace('=', '==')}'?` : '';
    return `constraint expected one operator from ${OPERATORS.join(', ')}${hint}`;
  }
  const at = text.indexOf(operator);
  const key = text.slice(0, at).trim();
  const rest = text.slice(at + operator.length).trim();
  const isSoft = rest.startsWith('~');
  const value = isSoft ? rest.slice(1).trim() : rest;
  if (!KEY.test(key)) return `key '${key}' is invalid`;
  if (!VALUE.test(value) || value.length > CONSTRAINT_CHARS_MAX)
    return `value '${value}' is invalid`;
  const pattern = compileValue(value);
  if (typeof pattern === 'string') return pattern;
  return { key, isEqual: operator === '==', isSoft, value, ...(pattern && { pattern }) };
}

/** Caches the result for each list of a spec, because compiling a pattern costs far more than matching it. */
const parsedLists = new WeakMap<readonly string[], readonly Constraint[] | string>();

/** @returns The message of the first error, if any. */
export function parseConstraints(texts: readonly string[]): readonly Constraint[] | string {
  const parsed = parsedLists.get(texts) ?? parseEachConstraint(texts);
  if (texts.length > 0) parsedLists.set(texts, parsed);
  return parsed;
}

/** Parses the constraints of a spec, with the meaning that its patterns had when they were written. */
export function parsePlacement({ constraints = [], needsLabels }: Placement = {}) {
  const parsed = parseConstraints(constraints);
  return needsLabels && typeof parsed !== 'string'
    ? parsed.map((one): Constraint => ({ ...one, needsLabel: true }))
    : parsed;
}

/** Returns whether the node satisfies all hard constraints of a spec. */
export function fitsPlacement(node: ConstrainedNode, placement: Placement | undefined): boolean {
  const constraints = parsePlacement(placement);
  return (
    typeof constraints === 'string' ||
    constraints.every((one) => one.isSoft || satisfies(node, one))
  );
}

/** Returns the constraints whose result depends on `needsLabels`: those with a pattern that matches an empty label. */
export function listEmptyMatches({ constraints: texts = [] }: Placement = {}): string[] {
  const constraints = parseConstraints(texts);
  if (typeof constraints === 'string') return [];
  return texts.filter((_, at) => {
    const { key = '', pattern } = constraints[at] ?? {};
    const isLabel = LABEL_PREFIXES.some((one) => key.toLowerCase().startsWith(one));
    return isLabel && pattern?.test('') === true;
  });
}

export function parseEachConstraint(
  texts: readonly string[],
  parse: (text: string) => Constraint | string = parseConstraint,
): readonly Constraint[] | string {
  const parsed: Constraint[] = [];
  for (const text of texts) {
    const constraint = parse(text);
    if (typeof constraint === 'string') return constraint;
    parsed.push(constraint);
  }
  return parsed;
}

/** Constraints read only these fields of a node. */
export interface ConstrainedNode extends Pick<NodeObject, 'observedRole' | 'address'> {
  readonly id: string;
  readonly spec: { readonly role: string; readonly labels: NodeObject['spec']['labels'] };
  readonly description: Pick<
    NodeObject['description'],
    'hostname' | 'os' | 'architecture' | 'engineLabels'
  >;
}

/** Keys are case-insensitive, label names are not. */
export function satisfies(node: ConstrainedNode, constraint: Constraint): boolean {
  const { key } = constraint;
  const name = key.toLowerCase();
  if (name === 'node.ip') return satisfiesAddress(node.address, constraint);
  const subjects = subjectsOf(node, name, constraint);
  if (subjects === undefined) return false;
  return matchesAnyValue(constraint, subjects);
}

/** Values of the node for this key; `undefined` if the key is unknown. */
function subjectsOf(
  node: ConstrainedNode,
  name: string,
  { key, needsLabel }: Constraint,
): readonly string[] | undefined {
  const { description, spec } = node;
  switch (name) {
    case 'node.id':
      return [node.id];
    case 'node.hostname':
      return [description.hostname];
    case 'node':
      return [node.id, description.hostname];
    case 'node.role':
      return [node.observedRole ?? spec.role];
    case 'node.platform.os':
      return [description.os];
    case 'node.platform.arch':
      return architectures(description.architecture);
    default: {
      const label = labelOf(node, key);
      return label && (needsLabel && label.isMissing ? [] : [label.value]);
    }
  }
}

/** Value of `node.labels.…` or `engine.labels.…`, empty if the node has no such label; `undefined` for other keys. */
export function labelOf(
  node: ConstrainedNode,
  key: string,
): { readonly value: string; readonly isMissing: boolean } | undefined {
  for (const [prefix, labels] of [
    [NODE_LABEL, node.spec.labels],
    [ENGINE_LABEL, node.description.engineLabels],
  ] as const) {
    if (key.length <= prefix.length || !key.toLowerCase().startsWith(prefix)) continue;
    const label = key.slice(prefix.length);
    const isMissing = !Object.hasOwn(labels, label);
    return { value: isMissing ? '' : (labels[label] ?? ''), isMissing };
  }
  return undefined;
}

export const ARCHITECTURE_NAMES: readonly (readonly string[])[] = [
  ['x86_64', 'amd64'],
  ['aarch64', 'arm64'],
];

export function architectures(name: string): readonly string[] {
  return ARCHITECTURE_NAMES.find((names) => names.includes(name)) ?? [name];
}

/** With `==` one of the values must match, with `!=` none. */
export function matchesAnyValue(constraint: Constraint, subjects: readonly string[]): boolean {
  return subjects.some((subject) => isMatch(constraint, subject)) === constraint.isEqual;
}

function isMatch({ value, pattern }: Constraint, subject: string): boolean {
  if (pattern === undefined) return subject.toLowerCase() === value.toLowerCase();
  return pattern.test(subject.slice(0, SUBJECT_CHARS_MAX));
}

function satisfiesAddress(address: string, constraint: Constraint): boolean {
  const { value, isEqual, pattern } = constraint;
  if (ipaddr.isValidCIDR(value)) {
    if (!ipaddr.isValid(address)) return !isEqual;
    const [network, bits] = ipaddr.parseCIDR(value);
    const ip = ipaddr.process(address);
    const isWithin = ip.kind() === network.kind() && ip.match(network, bits);
    return isWithin === isEqual;
  }
  if (ipaddr.isValid(value)) {
    const isSame =
      ipaddr.isValid(address) &&
      ipaddr.process(address).toString() === ipaddr.process(value).toString();
    return isSame === isEqual;
  }
  return pattern !== undefined && isMatch(constraint, address) === isEqual;
}

const isRegex = (value: string) => value.length > 2 && value.startsWith('/') && value.endsWith('/');

function compileValue(value: string): Pattern | undefined | string {
  if (!isRegex(value) && !value.includes('*')) return undefined;
  const body = isRegex(value) ? value.slice(1, -1) : `^${globOf(value)}$`;
  const source = body.replace(/^\(\?i\)/, '');
  // Globs and plain values are case-insensitive; regular expressions only with `(?i)`.
  const ignoreCase = !isRegex(value) || source !== body;
  return compilePattern(source, ignoreCase) ?? `value '${value}' is invalid`;
}

function globOf(value: string): string {
  const parts = value.split(/\*+/);
  return parts.map((part) => part.replace(/[\\^$.*+?()[\]{}|/]/g, '\\$&')).join('.*');
}

/** @returns An error message if the patterns of a new spec are so long that compiling them would hold up the leader. */
export function checkPatternSize(texts: readonly string[]): string | undefined {
  const patterns = texts.filter((text) => text.includes('*') || text.trimEnd().endsWith('/'));
  const chars = patterns.reduce((sum, text) => sum + text.length, 0);
  return chars > PATTERN_CHARS_MAX
    ? `constraints with patterns have ${chars} characters, and the limit is ${PATTERN_CHARS_MAX}: label the nodes instead`
    : undefined;
}

/** The constraints that none of the nodes satisfies. If only their combination fails, returns those that exclude a node. */
export function blockingConstraints(
  placement: Placement | undefined,
  nodes: readonly NodeObject[],
): string[] {
  const texts = placement?.constraints ?? [];
  const constraints = parsePlacement(placement);
  if (typeof constraints === 'string') return [];
  const excluded = constraints.map((one) =>
    one.isSoft ? 0 : nodes.filter((node) => !satisfies(node, one)).length,
  );
  const least = excluded.includes(nodes.length) ? Math.max(1, nodes.length) : 1;
  return texts.filter((_, at) => (excluded[at] ?? 0) >= least);
}
