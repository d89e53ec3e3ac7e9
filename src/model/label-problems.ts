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

/** With `QUOTED_CHARS_MAX` this keeps the warnings within the 16 KiB of headers that Node.js accepts. */
const WARNINGS_MAX = 10;
const QUOTED_CHARS_MAX = 80;

const PLACES: Readonly<Record<LabelScope, string>> = {
  service: 'a service',
  container: 'a container',
  node: 'a node',
  agent: 'an agent',
  swarm: 'the swarm',
  network: 'a network',
  secret: 'a secret',
  config: 'a config',
};

/**
 * Returns why an object with these labels is refused; `undefined` if it is not.
 *
 * @param stored The object's labels so far. An invalid value may stay, because it can predate the label's meaning.
 */
export function labelRefusal(
  scope: LabelScope,
  labels: Labels,
  stored: Labels = {},
): string | undefined {
  const name = invalidLabels(labels).find(
    (one) => find(one).refusedOn?.includes(scope) && labels[one] !== stored[one],
  );
  return name && describeInvalid(name, labels[name] ?? '');
}

/** Returns a sentence for each invalid value among the labels that have an effect in `scope`. */
export function invalidLabelWarnings(scope: LabelScope, labels: Labels): string[] {
  return invalidLabels(labels)
    .filter((name) => find(name).scopes.includes(scope))
    .map((name) => describeInvalid(name, labels[name] ?? '', quote));
}

/** Returns a sentence for each valid value that is easily misunderstood. It takes effect, so it is no lasting problem. */
export function labelCaveats(labels: Labels): string[] {
  return LABEL_NAMES.flatMap((name) => {
    const [{ syntax }, text] = [find(name), labels[name]?.trim()];
    const caveat = text && syntax.findCaveat && syntax.parse(text) && syntax.findCaveat(text);
    return caveat ? `label ${name}: ${caveat}` : [];
  });
}

/** Returns a sentence for each `shoal.*` label that is unknown, misplaced or invalid, up to a limit. */
export function labelWarnings(scope: LabelScope, labels: Labels): string[] {
  const ineffective = Object.keys(labels).filter(
    (key) => suffixOf(key) !== undefined && !(isLabelName(key) && find(key).scopes.includes(scope)),
  );
  const invalid = invalidLabelWarnings(scope, labels);
  const warnings = [
    ...ineffective.slice(0, WARNINGS_MAX).map((key) => describeIneffective(scope, key)),
    ...invalid,
  ].slice(0, WARNINGS_MAX);
  const omitted = ineffective.length + invalid.length - warnings.length;
  return omitted === 0
    ? warnings
    : [...warnings, `further shoal.* labels without effect: ${omitted}`];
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

/** Returns the label that a key is, or that it probably means. */
export function findMeantLabel(key: string): LabelName | undefined {
  if (isLabelName(key)) return key;
  const suffix = suffixOf(key);
  const nearest = suffix === undefined ? undefined : nearestWord(suffix, SUFFIXES);
  return nearest === undefined ? undefined : (`${PREFIX}${nearest}` as LabelName);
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

function describeInvalid(name: LabelName, text: string, show = (all: string) => all): string {
  const { refusedOn, ifInvalid, syntax } = find(name);
  const ambiguity = syntax.findAmbiguity?.(text.trim());
  if (ambiguity !== undefined) return `label ${name}=${show(text)} is ambiguous: ${ambiguity}`;
  const reason = syntax.explain?.(text.trim());
  if (reason !== undefined) return `label ${name} is not valid: ${reason}`;
  const verdict =
    refusedOn === undefined && ifInvalid === undefined ? 'is ignored' : 'is not valid';
  return `label ${name}=${show(text)} ${verdict}: it must be ${syntax.wanted}`;
}

function describeIneffective(scope: LabelScope, key: string): string {
  if (isLabelName(key))
    return `label ${key} has no effect on ${PLACES[scope]}: ${describePlace(scope, key)}`;
  if (key === MULTICAST_OPTION || key === DSCP_OPTION)
    return `label ${key} has no effect: it is an option of a network, so set it with '--opt' or under 'driver_opts' in a compose file`;
  const unknown = `label ${quote(key)} is unknown and has no effect`;
  const nearest = findMeantLabel(key);
  if (nearest === undefined)
    return `${unknown}: remove it, or give it another prefix than ${PREFIX}`;
  const { help, scopes } = find(nearest);
  const question = `${unknown}: did you mean ${nearest} (${help})?`;
  return scopes.includes(scope) ? question : `${question} If so, ${describePlace(scope, nearest)}`;
}

function describePlace(scope: LabelScope, name: LabelName): string {
  const { scopes } = find(name);
  if (scope === 'container' && scopes.includes('service'))
    return "set it on the service, with '--label' or under 'deploy.labels' in a compose file";
  if (scope === 'service' && scopes.includes('container'))
    return "set it on the container, with '--container-label' or under 'labels' in a compose file";
  return `set it on ${scopes.map((one) => PLACES[one]).join(' or ')}`;
}

/** The docker CLI prints warnings as they are, and a header cannot hold half a surrogate pair. */
export function quote(text: string): string {
  const start = text.slice(0, QUOTED_CHARS_MAX).replace(/[^\x20-\x7e]/g, '?');
  return text.length > QUOTED_CHARS_MAX ? `${start}…` : start;
}
