/** These warnings say where a service's access is not what its author may expect. */
import { PROTECTION_LABELS } from '../../model/rollback-protections.ts';
import type { ServiceSpec } from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';

const PROTECTIONS = ['shoal.allow-from', 'shoal.http.auth'] as const;

export function protectionWarnings({ labels, endpoint }: ServiceSpec): string[] {
  const isPublished = (endpoint?.ports?.length ?? 0) > 0;
  return isPublished && 'shoal.http.host' in labels && 'shoal.http.auth' in labels
    ? ['label shoal.http.auth protects only host names: remove the published ports']
    : [];
}

/** Names the labels that a rollback has not restored, because that would have loosened access. */
export function keptProtectionWarnings(name: string, wanted: Labels, stored: Labels): string[] {
  const kept = PROTECTION_LABELS.filter((label) => wanted[label] !== stored[label]);
  if (kept.length === 0) return [];
  return [
    `service ${name} keeps its present ${kept.join(' and ')}, because a rollback never loosens access: to loosen it, deploy the earlier file, or use --label-add or --label-rm`,
  ];
}

/** An older version of a stack file removes a protection without naming it. */
export function lostProtectionWarnings(name: string, before: Labels, after: Labels): string[] {
  const lost = PROTECTIONS.filter((label) => label in before && !(label in after));
  if (lost.length === 0 || !('shoal.http.host' in after)) return [];
  return [
    `service ${name} has lost ${lost.join(' and ')}, so its host names are open to more clients: if you did not intend that, set it again`,
  ];
}
