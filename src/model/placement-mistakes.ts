/**
 * Finds constraints and preferences that cannot work, whichever nodes join. Docker accepts them, so they get a warning
 * and no refusal. A label or hostname that no node has yet is not a mistake.
 */
import { isSlipOf, nearestWord } from '../base/nearest-word.ts';
import {
  ARCHITECTURE_NAMES,
  type Constraint,
  isAddressValue,
  isLabelKey,
  LABEL_PREFIXES,
  matchesAnyValue,
  NODE_KEYS,
  parseConstraint,
} from './constraint.ts';
import { quote } from './label-problems.ts';
import type { Placement } from './service-model.ts';

const WARNINGS_MAX = 8;
const ROLES = ['manager', 'worker'];
/** Only a misspelling of one of these values gets a warning. Others, such as `windows`, may be intended. */
const PLATFORM_VALUES: Readonly<Record<string, readonly string[]>> = {
  'node.platform.os': ['linux'],
  'node.platform.arch': ARCHITECTURE_NAMES.flat(),
};

export interface ConstraintMistake {
  readonly cause: string;
  /** The constraint in its likely spelling. */
  readonly likely?: string | undefined;
  /** True if every node satisfies the mistaken constraint, and false if none does. */
  readonly isAlwaysMet: boolean;
}

export function findConstraintMistake(text: string): ConstraintMistake | undefined {
  const constraint = parseConstraint(text);
  if (typeof constraint === 'string') return undefined;
  const { key, value, isEqual, isSoft } = constraint;
  const spell = (name: string, wanted: string) =>
    `${name}${isEqual ? '==' : '!='}${isSoft ? '~' : ''}${wanted}`;
  if (!isLabelKey(key) && !NODE_KEYS.includes(key.toLowerCase())) {
    const meant = guessKey(key);
    const meantValue = findWrongValue({ ...constraint, key: meant })?.meant ?? value;
    const likely = spell(meant, meantValue);
    return { cause: `nodes have no attribute ${quote(key)}`, likely, isAlwaysMet: false };
  }
  const wrong = findWrongValue(constraint);
  if (wrong === undefined) return undefined;
  // A malformed address fails with either operator.
  const isAlwaysMet = !isEqual && key.toLowerCase() !== 'node.ip';
  return { cause: wrong.cause, likely: wrong.meant && spell(key, wrong.meant), isAlwaysMet };
}

function findWrongValue(
  constraint: Constraint,
): { readonly cause: string; readonly meant?: string | undefined } | undefined {
  const { value, pattern } = constraint;
  const key = constraint.key.toLowerCase();
  const isAmong = (values: readonly string[]) =>
    matchesAnyValue({ ...constraint, isEqual: true }, values);
  if (key === 'node.role' && !isAmong(ROLES)) {
    const meant = /^(?:master|leader)$/i.test(value) ? 'manager' : nearestWord(value, ROLES);
    return { cause: 'a role is manager or worker', meant };
  }
  if (pattern !== undefined) return undefined;
  if (key === 'node.ip' && !isAddressValue(value))
    return { cause: 'its value must be an IP address or a subnet' };
  const known = Object.hasOwn(PLATFORM_VALUES, key) ? (PLATFORM_VALUES[key] ?? []) : [];
  const meant = isAmong(known) ? undefined : known.find((one) => isSlipOf(value, one));
  return meant === undefined ? undefined : { cause: `no platform is called ${value}`, meant };
}

/** Returns the attribute that an unknown key resembles, and otherwise takes the key for the name of a label. */
function guessKey(key: string): string {
  const name = key.toLowerCase().replace(/^node\./, '');
  const end = name.replace(/^(?:name|host)$/, 'hostname').replace(/architecture$/, 'arch');
  return (
    NODE_KEYS.find((one) => one.endsWith(`.${end}`)) ??
    NODE_KEYS.find((one) => isSlipOf(key, one)) ??
    guessLabelKey(key)
  );
}

function guessLabelKey(key: string): string {
  const parts = key.split('.');
  const start = parts.slice(0, 2).join('.');
  const prefix = parts.length > 2 && LABEL_PREFIXES.find((one) => isSlipOf(start, one));
  if (prefix) return prefix + parts.slice(2).join('.');
  const [, owner = 'node', name = ''] =
    /^(?:(node|engine)\.)?(?:labels?(?:\.|$))?(.*)/is.exec(key) ?? [];
  return `${owner.toLowerCase()}.labels.${name || 'NAME'}`;
}

function warnOfConstraint(text: string): string | [] {
  const mistake = findConstraintMistake(text);
  if (mistake === undefined) return [];
  const { cause, likely, isAlwaysMet } = mistake;
  const effect = isAlwaysMet ? 'excludes no node' : 'can never match';
  const question = likely === undefined ? '' : `: did you mean ${quote(likely)}?`;
  return `the constraint ${quote(text)} ${effect}, because ${cause}${question}`;
}

function warnOfPreference(key: string): string | [] {
  if (isLabelKey(key)) return [];
  const meant = guessKey(key);
  const remedy = isLabelKey(meant)
    ? `did you mean ${quote(meant)}?`
    : 'name one as node.labels.NAME, or remove the preference';
  return `the placement preference ${quote(key)} has no effect, because tasks are spread only by labels: ${remedy}`;
}

export function placementWarnings({ constraints = [], spreadOver = [] }: Placement = {}): string[] {
  const warnings = [
    ...constraints.flatMap(warnOfConstraint),
    ...spreadOver.flatMap(warnOfPreference),
  ];
  const omitted = warnings.length - WARNINGS_MAX;
  return omitted <= 0
    ? warnings
    : [...warnings.slice(0, WARNINGS_MAX), `further mistakes in the placement: ${omitted}`];
}
