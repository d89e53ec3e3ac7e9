/** These checks keep a host name from being more open than its author meant. */
import { findMeantLabel, quote } from '../../model/label-problems.ts';
import { isLabelName } from '../../model/labels.ts';
import type { ServiceSpec } from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';

const PROTECTIONS = ['shoal.allow-from', 'shoal.http.auth'] as const;
/** Comparing a key with all names is slow, so only this many labels are looked at. */
const CANDIDATES_MAX = 64;

function findMeantProtection(key: string): string | undefined {
  if (!isLabelName(key) && /^shoal\./i.test(key)) {
    if (/auth|passw/i.test(key)) return 'shoal.http.auth';
    if (/allow|whitelist/i.test(key)) return 'shoal.allow-from';
  }
  const meant = findMeantLabel(key);
  return PROTECTIONS.find((name) => name === meant);
}

/** Refuses a protection that is misspelt or on the container, unless the service has it so already. */
export function protectionRefusal(spec: ServiceSpec, stored?: ServiceSpec): string | undefined {
  if (!('shoal.http.host' in spec.labels)) return undefined;
  const keysOf = ({ labels, task }: ServiceSpec) =>
    Object.keys({ ...labels, ...task.container.labels });
  const kept = new Set(stored && 'shoal.http.host' in stored.labels ? keysOf(stored) : []);
  const candidates = keysOf(spec).filter((key) => /^[shoal]{2}/i.test(key));
  for (const key of candidates.slice(0, CANDIDATES_MAX)) {
    const meant = findMeantProtection(key);
    if (meant === undefined || meant in spec.labels) continue;
    if (kept.has(key) && !(stored && meant in stored.labels)) continue;
    return `label ${quote(key)} ${isLabelName(key) ? 'has no effect on a container' : 'is unknown'}, so the host name would be unprotected: set ${meant} on the service, with '--label' or under 'deploy.labels' in a compose file`;
  }
  return undefined;
}

export function protectionWarnings({ labels, endpoint }: ServiceSpec): string[] {
  const isPublished = (endpoint?.ports?.length ?? 0) > 0;
  if ('shoal.http.auth' in labels && isPublished)
    return ['label shoal.http.auth protects only host names: remove the published ports'];
  if (!('shoal.http.host' in labels) || isPublished) return [];
  return ['shoal.rate', 'shoal.connections-max']
    .filter((name) => name in labels)
    .map((name) => `label ${name} has no effect on a host name: set it on the HTTP proxy`);
}

/** A rollback, or an older version of a stack file, removes a protection without naming it. */
export function lostProtectionWarnings(name: string, before: Labels, after: Labels): string[] {
  const lost = PROTECTIONS.filter((label) => label in before && !(label in after));
  if (lost.length === 0 || !('shoal.http.host' in after)) return [];
  return [
    `service ${name} has lost ${lost.join(' and ')}, so its host names are open to more clients: if you did not intend that, set it again`,
  ];
}
