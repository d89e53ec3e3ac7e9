/** Finds the rules of `shoal.accept` that admit nobody. They are not refused, because their source may be deployed later. */

import { nearestWord } from '../../../base/nearest-word.ts';
import { readLabel } from '../../../model/labels.ts';
import { listFleetSources, resolveSource } from '../../../model/policy/policy.ts';
import { formatAcceptRule } from '../../../model/policy-rules.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import type { Labels } from '../../../model/swarm-model.ts';

const FLAWS_MAX = 64;

export interface LabelledService {
  readonly name: string;
  readonly labels: Labels;
  readonly networkIds: readonly string[];
}

export interface LabelledObject {
  readonly scope: 'service' | 'network' | 'swarm';
  readonly name: string;
  readonly labels: Labels;
}

export interface PolicyFlaw extends Omit<LabelledObject, 'labels'> {
  readonly text: string;
  readonly remedy: string;
  /** Otherwise the label may be meant for a service that is deployed later. */
  readonly isMistake: boolean;
}

/** @param others These are the networks and the swarm. */
export function findPolicyFlaws(
  services: readonly LabelledService[],
  others: readonly LabelledObject[],
): PolicyFlaw[] {
  const byName = new Map(services.map((service) => [service.name, service]));
  const stacks = new Set(services.flatMap(({ labels }) => labels[NAMESPACE_LABEL] ?? []));
  const ofFleets = new Set(services.flatMap(({ name, labels }) => listFleetSources(name, labels)));
  const flaws: PolicyFlaw[] = [];
  const objects = [...services.map((one) => ({ ...one, scope: 'service' as const })), ...others];
  for (const { scope, name, labels } of objects)
    for (const rule of readLabel('shoal.accept', labels) ?? []) {
      if (flaws.length >= FLAWS_MAX) return flaws;
      const stack = labels[NAMESPACE_LABEL];
      const source = resolveSource({ ...rule, scope, stack }, (one) => byName.get(one)?.labels);
      if (source.kind !== 'service' && source.kind !== 'stack') continue;
      if (ofFleets.has(`${source.kind}:${source.name}`)) continue;
      const about = (text: string) => ({
        scope,
        name,
        text: `the rule '${formatAcceptRule(rule)}' ${text}`,
      });
      const known = source.kind === 'stack' ? stacks : byName;
      const own = scope === 'service' ? byName.get(name) : undefined;
      const sender = source.kind === 'service' ? byName.get(source.name) : undefined;
      if (!known.has(source.name)) {
        const meansAny = rule.source.kind === 'name' && source.name.toLowerCase() === 'all';
        const nearest = meansAny
          ? 'any'
          : findNearest(
              source.name,
              [...known.keys()],
              rule.source.kind === 'name' ? stack : undefined,
            );
        flaws.push({
          ...about(`names no ${source.kind} that exists`),
          remedy: nearest
            ? `did you mean ${nearest}?`
            : `deploy ${source.name}, or remove the rule from shoal.accept`,
          isMistake: nearest !== undefined,
        });
      } else if (own && sender && !sender.networkIds.some((id) => own.networkIds.includes(id)))
        flaws.push({
          ...about(`has no effect, because ${sender.name} shares no network with it`),
          remedy: 'put both services on one overlay network, or remove the rule from shoal.accept',
          isMistake: false,
        });
    }
  return flaws;
}

function findNearest(
  name: string,
  known: readonly string[],
  stack: string | undefined,
): string | undefined {
  const inStack = known.flatMap((one) =>
    stack && one.startsWith(`${stack}_`) ? one.slice(stack.length + 1) : [],
  );
  return nearestWord(name, [...inStack, ...known]) ?? known.find((one) => one.endsWith(`_${name}`));
}
