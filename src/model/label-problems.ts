/** Finds the `shoal.*` labels that have no effect. The API refuses new ones, and the status lists those that are stored. */
import { isSlipOf, nearestWord } from '../base/nearest-word.ts';
import { DSCP_OPTION } from './dscp.ts';
import {
  invalidLabels,
  isLabelName,
  LABEL_NAMES,
  LABELS,
  type Label,
  type LabelName,
  type LabelScope,
  readLabel,
} from './labels.ts';
import { MULTICAST_OPTION } from './multicast-limit.ts';
import type { Labels } from './swarm-model.ts';

const PREFIX = 'shoal.';
const SUFFIXES = LABEL_NAMES.map((name) => name.slice(PREFIX.length));

export const DESCRIBED_MISTAKES_MAX = 10;
const QUOTED_CHARS_MAX = 80;

/** No label has an effect on a volume, but a compose file can put one there. */
type Place = LabelScope | 'volume';

const PLACES: Readonly<Record<Place, string>> = {
  service: 'a service',
  container: 'a container',
  node: 'a node',
  agent: 'an agent',
  swarm: 'the swarm',
  network: 'a network',
  secret: 'a secret',
  config: 'a config',
  volume: 'a volume',
};

/** Other programs have these names for what the labels do. */
const SYNONYMS: readonly (readonly [RegExp, LabelName])[] = [
  [/auth|passw/i, 'shoal.http.auth'],
  [/allow|whitelist/i, 'shoal.allow-from'],
  [/cron/i, 'shoal.schedule'],
];

export interface LabelMistake {
  /**
   * - `unread`: the name is unknown, or belongs on another object.
   * - `invalid`: the value is.
   * - `defeated`: the service exposes what the label should protect, in a way that the label does not cover.
   * - `idle`: the service has nothing to which the label applies.
   */
  readonly kind: 'unread' | 'invalid' | 'defeated' | 'idle';
  readonly scope: Place;
  readonly key: string;
  readonly value: string;
  /** States the cause and the remedy. The search for a similar name is slow, so it runs on demand. */
  describe(): string;
}

export function listLabelMistakes(scope: Place, labels: Labels): LabelMistake[] {
  const isRead = (key: string) => isLabelName(key) && belongsOn(scope, key);
  const unread = Object.entries(labels)
    .filter(([key]) => suffixOf(key) !== undefined && !isRead(key))
    .map(([key, value]): LabelMistake => {
      return { kind: 'unread', scope, key, value, describe: () => describeUnread(scope, key) };
    });
  const invalid = invalidLabels(labels)
    .filter(isRead)
    .map((key): LabelMistake => {
      const value = labels[key] ?? '';
      return { kind: 'invalid', scope, key, value, describe: () => describeInvalid(key, value) };
    });
  return [...unread, ...invalid];
}

/** Returns `undefined` for an empty list. */
export function describeMistakes(
  mistakes: readonly Pick<LabelMistake, 'describe'>[],
): string | undefined {
  const texts = mistakes.slice(0, DESCRIBED_MISTAKES_MAX).map((one) => one.describe());
  const omitted = mistakes.length - texts.length;
  return [...texts, ...(omitted > 0 ? [`and ${omitted} more`] : [])].join('; ') || undefined;
}

/**
 * Returns why an object with these labels is refused; `undefined` if it is not.
 *
 * @param stored The object's labels so far. Their mistakes may stay, so that no old label blocks a repair.
 */
export function labelRefusal(
  scope: LabelScope,
  labels: Labels,
  stored: Labels = {},
): string | undefined {
  return describeMistakes(
    listLabelMistakes(scope, labels).filter(({ key, value }) => stored[key] !== value),
  );
}

/** Returns a sentence for each valid value that is easily misunderstood. It takes effect, so it is no lasting problem. */
export function labelCaveats(labels: Labels): string[] {
  return LABEL_NAMES.flatMap((name) => {
    const [{ syntax }, text] = [find(name), labels[name]?.trim()];
    const caveat = text && syntax.findCaveat && syntax.parse(text) && syntax.findCaveat(text);
    return caveat ? `label ${name}: ${caveat}` : [];
  });
}

/**
 * Warns if `shoal.bind` names interfaces that this node lacks. The managers do not know those of other nodes.
 *
 * @param own The interfaces of this node that have an address.
 */
export function bindWarnings(labels: Labels, own: readonly string[]): string[] {
  const names = [...(readLabel('shoal.bind', labels)?.interfaces ?? [])];
  const missing = names.filter((name) => !own.includes(name));
  if (missing.length === 0) return [];
  const nearest = nearestWord(missing[0] ?? '', own);
  return [
    `label shoal.bind names ${quote(missing.join(', '))}, but this node has no such interface with an address: ports open only on nodes that have it${nearest === undefined ? '' : `; did you mean ${nearest}?`}`,
  ];
}

/** Returns the label that an unknown key probably means. */
function findMeantLabel(key: string): LabelName | undefined {
  const nearest = nearestWord(suffixOf(key) ?? '', SUFFIXES);
  if (nearest !== undefined) return `${PREFIX}${nearest}` as LabelName;
  return SYNONYMS.find(([pattern]) => pattern.test(key))?.[1];
}

/**
 * The part of a key after the prefix; `undefined` if the key is not meant for Shoal. After a misspelt prefix only a known
 * name counts, because other programs' labels may look similar.
 */
function suffixOf(key: string): string | undefined {
  if (key.slice(0, PREFIX.length).toLowerCase() === PREFIX) return key.slice(PREFIX.length);
  const end = key.search(/[-._/:]/);
  const suffix = key.slice(end + 1).toLowerCase();
  return end > 0 && SUFFIXES.includes(suffix) && isSlipOf(key.slice(0, end), PREFIX)
    ? suffix
    : undefined;
}

const find = (name: LabelName): Label => LABELS[name];
const belongsOn = (place: Place, name: LabelName) => find(name).scopes.some((one) => one === place);

function describeInvalid(name: LabelName, text: string): string {
  const { syntax } = find(name);
  const ambiguity = syntax.findAmbiguity?.(text.trim());
  if (ambiguity !== undefined) return `label ${name}=${quote(text)} is ambiguous: ${ambiguity}`;
  const reason = syntax.explain?.(text.trim());
  if (reason !== undefined) return `label ${name} is not valid: ${reason}`;
  return `label ${name}=${quote(text)} is not valid: it must be ${syntax.wanted}`;
}

function describeUnread(scope: Place, key: string): string {
  if (isLabelName(key))
    return `label ${key} has no effect on ${PLACES[scope]}: ${describePlace(scope, key)}`;
  if (key === MULTICAST_OPTION || key === DSCP_OPTION)
    return `label ${key} has no effect: it is an option of a network, so set it with '--opt' or under 'driver_opts' in a compose file`;
  const unknown = `label ${quote(key)} is unknown`;
  const nearest = findMeantLabel(key);
  if (nearest === undefined)
    return `${unknown}: remove it, or give it another prefix than ${PREFIX}`;
  const { help } = find(nearest);
  const question = `${unknown}: did you mean ${nearest} (${help})?`;
  return belongsOn(scope, nearest)
    ? question
    : `${question} If so, ${describePlace(scope, nearest)}`;
}

function describePlace(scope: Place, name: LabelName): string {
  const { scopes } = find(name);
  if ((scope === 'container' || scope === 'volume') && scopes.includes('service'))
    return "set it on the service, with '--label' or under 'deploy.labels' in a compose file";
  if (scope === 'service' && scopes.includes('container'))
    return "set it on the container, with '--container-label' or under 'labels' in a compose file";
  return `set it on ${scopes.map((one) => PLACES[one]).join(' or ')}`;
}

/** The docker CLI prints messages as they are, so control characters must not reach it. */
export function quote(text: string): string {
  const start = text.slice(0, QUOTED_CHARS_MAX).replace(/[^\x20-\x7e]/g, '?');
  return text.length > QUOTED_CHARS_MAX ? `${start}…` : start;
}
