/**
 * A rollback restores a version of the program, and never loosens access to it. An access label returns to its earlier value
 * only if that allows nothing that the present one denies. Two values are never merged, so the result is always one that the
 * user has written.
 */
import type { AddressRange } from '../base/address-ranges.ts';
import { type LabelName, readLabel } from './labels.ts';
import { coversAddress, coversPort } from './policy/policy.ts';
import { listPolicyModes, type PolicyDefaults } from './policy-modes.ts';
import { type AcceptRule, NOT_INTERNET, type Ports, type ReachRule } from './policy-rules.ts';
import { isIdle } from './service-mistakes.ts';
import { copyVersion, type ServiceSpec, type TaskObject } from './service-model.ts';
import type { Labels } from './swarm-model.ts';
import { readSocketRights, withSocketRole } from './task-socket.ts';

interface Protection {
  /** The labels that decide it together. */
  readonly names: readonly LabelName[];
  /** Returns whether `spec` allows at most what `current` does. In doubt it does not. */
  isAsStrict(spec: ServiceSpec, current: ServiceSpec, defaults: PolicyDefaults): boolean;
}

const isCovered = <Item>(
  items: readonly Item[],
  others: readonly Item[],
  covers: (outer: Item, inner: Item) => boolean,
) => items.every((item) => others.some((other) => covers(other, item)));

const coversRange = (outer: AddressRange, inner: AddressRange) =>
  outer.isV4 === inner.isV4 &&
  outer.masks.every(
    (mask, i) =>
      (mask & ~(inner.masks[i] ?? 0)) === 0 &&
      (((outer.words[i] ?? 0) ^ (inner.words[i] ?? 0)) & mask) === 0,
  );

const coversPorts = (outer: Ports | undefined, inner: Ports | undefined) =>
  inner === undefined
    ? outer === undefined
    : [inner.from, inner.to].every((port) => coversPort(outer, { protocol: inner.protocol, port }));

const coversAccept = ({ source, ports }: AcceptRule, inner: AcceptRule) =>
  coversPorts(ports, inner.ports) &&
  (source.kind === 'any' ||
    (source.kind === inner.source.kind && source.name === inner.source.name));

function coversReach({ target, ports }: ReachRule, inner: ReachRule): boolean {
  if (!coversPorts(ports, inner.ports)) return false;
  if (target === 'any' || target === inner.target) return true;
  const [address = '', bits] = inner.target.split('/');
  if (bits === undefined || !coversAddress(target, address)) return false;
  if (target !== 'internet') return Number(bits) >= Number(target.split('/')[1]);
  // A wide subnet can start at a public address, and still contain private ones.
  return address.includes(':')
    ? Number(bits) >= 3
    : !NOT_INTERNET.some((cidr) => coversAddress(inner.target, cidr.split('/')[0] ?? ''));
}

/** The mode `audit` denies nothing, so only `enforce` counts. Inherited rules are the same for both specs. */
function isPolicyAsStrict(
  { labels }: ServiceSpec,
  { labels: current }: ServiceSpec,
  defaults: PolicyDefaults,
): boolean {
  const modes = listPolicyModes(labels, defaults);
  const [accept, reach] = [
    (one: Labels) => readLabel('shoal.accept', one) ?? [],
    (one: Labels) => readLabel('shoal.reach', one) ?? [],
  ] as const;
  const isReachCovered = isCovered(reach(labels), reach(current), coversReach);
  const isAcceptCovered = isCovered(accept(labels), accept(current), coversAccept);
  return listPolicyModes(current, defaults).every(
    (mode, at) =>
      mode !== 'enforce' || (modes[at] === mode && (at === 0 ? isReachCovered : isAcceptCovered)),
  );
}

/** The trusted proxies decide which address `shoal.allow-from` tests, so a restored allowlist brings its own. */
function areClientsAsFew({ labels }: ServiceSpec, { labels: current }: ServiceSpec): boolean {
  const [allowed, allowedNow] = [labels, current].map((one) => readLabel('shoal.allow-from', one));
  if (allowed !== undefined && allowedNow === undefined) return true;
  const [trusted = [], trustedNow = []] = [labels, current].map((one) =>
    readLabel('shoal.http.trusted-proxies', one),
  );
  if (!isCovered(trusted, trustedNow, coversRange)) return false;
  if (allowedNow === undefined) return true;
  // The clients of a proxy that is no longer trusted would be admitted by its address.
  return (
    allowed !== undefined &&
    isCovered(allowed, allowedNow, coversRange) &&
    isCovered(trustedNow, trusted, coversRange)
  );
}

function areAddressesAsFew({ labels }: ServiceSpec, { labels: current }: ServiceSpec): boolean {
  const [bind, bindNow] = [labels, current].map((one) => readLabel('shoal.bind', one));
  // Floating addresses exclude `shoal.bind`, and are the only ones at which the ports listen.
  if (bindNow === undefined || 'shoal.address' in labels) return true;
  if (bind === undefined) return false;
  return (
    bind.interfaces.isSubsetOf(bindNow.interfaces) &&
    isCovered(bind.ranges, bindNow.ranges, coversRange)
  );
}

/** The present certificate fits only the present names. */
function isAsEncrypted({ labels }: ServiceSpec, { labels: current }: ServiceSpec): boolean {
  const isPlain = (one: Labels) => readLabel('shoal.http.certificate', one) === 'none';
  const hasOtherNames = ['shoal.http.host', 'shoal.http.redirect'].some(
    (name) => labels[name] !== current[name],
  );
  return !isPlain(labels) || isPlain(current) || hasOtherNames;
}

const limit = (name: 'shoal.rate' | 'shoal.connections-max'): Protection => ({
  names: [name],
  isAsStrict: (spec, current) =>
    (readLabel(name, spec.labels) ?? Infinity) <= (readLabel(name, current.labels) ?? Infinity),
});

/** Includes the role that a read-only mount of the socket implies. */
const effectiveLabels = ({ labels, task }: ServiceSpec) => withSocketRole(labels, task.container);

function rankSocket(spec: ServiceSpec): number {
  const role = readSocketRights(effectiveLabels(spec))?.role;
  return role === undefined ? 2 : Number(role !== 'viewer');
}

const SOCKET: Protection = {
  names: ['shoal.docker-socket'],
  isAsStrict: (spec, current) => rankSocket(spec) <= rankSocket(current),
};

const PROTECTIONS: readonly Protection[] = [
  { names: ['shoal.accept', 'shoal.reach', 'shoal.policy'], isAsStrict: isPolicyAsStrict },
  { names: ['shoal.allow-from', 'shoal.http.trusted-proxies'], isAsStrict: areClientsAsFew },
  { names: ['shoal.bind'], isAsStrict: areAddressesAsFew },
  limit('shoal.rate'),
  limit('shoal.connections-max'),
  {
    // The earlier secret may have a password that was revoked.
    names: ['shoal.http.auth'],
    isAsStrict: ({ labels }, { labels: { 'shoal.http.auth': auth } }) =>
      auth === undefined || labels['shoal.http.auth'] === auth,
  },
  { names: ['shoal.http.certificate'], isAsStrict: isAsEncrypted },
  SOCKET,
];

export const PROTECTION_LABELS = PROTECTIONS.flatMap(({ names }) => names);

/** Smaller subsets come first. */
const listSubsets = <Item>(items: readonly Item[]): Item[][] =>
  Array.from({ length: 2 ** items.length }, (_, bits) =>
    items.filter((_, at) => (bits >> at) & 1),
  ).sort((a, b) => a.length - b.length);

function withValuesOf(spec: ServiceSpec, source: Labels, names: readonly string[]): ServiceSpec {
  const labels = Object.entries({ ...spec.labels, ...source }).flatMap(([name]) => {
    const value = (names.includes(name) ? source : spec.labels)[name];
    return value === undefined ? [] : [[name, value] as const];
  });
  return { ...spec, labels: Object.fromEntries(labels) };
}

/**
 * Returns the spec that a rollback from `current` to `previous` stores. It keeps as few of the present labels as it must.
 *
 * @param defaults The policy labels of the swarm, and of the networks of `previous`.
 */
export function keepProtections(
  previous: ServiceSpec,
  current: ServiceSpec,
  defaults: PolicyDefaults,
  protections = PROTECTIONS,
): ServiceSpec {
  const present = effectiveLabels(current);
  return protections.reduce((spec, { names, isAsStrict }) => {
    if (isAsStrict(spec, current, defaults)) return spec;
    // A version without a port, for example, needs no allowlist.
    const whole = withValuesOf(spec, present, names);
    const useful = names.filter((name) => !isIdle(name, whole));
    const candidates = listSubsets(useful).map((some) => withValuesOf(spec, present, some));
    return (
      candidates.find((one) => isAsStrict(one, current, defaults)) ?? candidates.at(-1) ?? spec
    );
  }, previous);
}

/**
 * Returns the version for a replica that is rolled back alone. Its socket is the only protection that follows the task's
 * labels. All others follow the service's.
 */
export function restoreVersion(task: TaskObject, current: ServiceSpec) {
  const previous = { ...current, labels: task.serviceLabels, task: task.spec };
  const { labels } = keepProtections(previous, current, { networks: [], swarm: {} }, [SOCKET]);
  return { ...copyVersion(task), serviceLabels: labels };
}
