/** Docker stores any label and option. Those that this swarm would refuse stop an import before its first change. */
import type { NetworkJson, ServiceSpecJson } from '../../cli/client/docker-json.ts';
import { labelRefusal } from '../../model/label-problems.ts';
import { lowerKeywords } from '../../model/labels.ts';
import { optionRefusal } from '../../model/network-options.ts';
import { serviceLabelRefusal } from '../../model/service-mistakes.ts';
import type { Labels } from '../../model/swarm-model.ts';
import type { ImportStep } from './core/plan.ts';
import { activated, completed } from './core/staging.ts';

async function findRefusal({ kind, request, move }: ImportStep, stored: Labels) {
  if (request === undefined) return undefined;
  if (kind === 'service') {
    const { readServiceSpec } = await import('../../api/index.ts');
    const body = request.body as ServiceSpecJson;
    const spec = readServiceSpec(move ? completed(activated(body, move.pending)) : body);
    return serviceLabelRefusal(spec);
  }
  const { Labels: labels, Options: options } = request.body as Partial<NetworkJson>;
  return labelRefusal(kind, lowerKeywords(labels ?? {}), stored) ?? optionRefusal(options ?? {});
}

/** @param nodeLabels The labels that this swarm's nodes have already, by hostname. */
export function blockRefused(
  steps: readonly ImportStep[],
  nodeLabels: ReadonlyMap<string | undefined, Labels | undefined>,
): Promise<ImportStep[]> {
  const check = async (step: ImportStep): Promise<ImportStep> => {
    const { kind, name } = step;
    const refusal = await findRefusal(step, (kind === 'node' && nodeLabels.get(name)) || {});
    if (refusal === undefined) return step;
    const remedy =
      kind === 'network' ? 'create the network here yourself' : 'correct that in Docker first';
    return { kind, name, action: 'blocked', notes: [refusal, remedy] };
  };
  return Promise.all(steps.map(check));
}
