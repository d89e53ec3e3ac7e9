import { NAMESPACE_LABEL } from '../../base/service-model.js';
import type { Assignments } from '../../control/index.js';
import { balanceOfLabels } from '../../dataplane/ingress/index.js';
import { type NamedService, type NetworkNames, serviceNames } from '../../dataplane/names/index.js';
import { endpointStateOf, type OverlayInputs } from '../../dataplane/overlay/index.js';
import type { Attachment } from '../network/attachment.js';
import { vipsOn, withoutPrefix } from '../network/ingress.js';

export interface NameInputs extends Pick<OverlayInputs, 'endpoints' | 'members'> {
  readonly self: string;
  readonly assignments: Assignments;
  readonly attachments: readonly Attachment[];
  /** As in `serviceNames`; differs between nodes. */
  readonly orderSeed: number;
}

/** The names that resolve on one network: services, tasks and other endpoints, except those of dead nodes. */
export function namesOn(networkId: string, inputs: NameInputs): NetworkNames {
  const { self, assignments, endpoints, members, attachments, orderSeed } = inputs;
  const network = assignments.networks.find((n) => n.id === networkId);
  // Tasks on the ingress network are reached through published ports only.
  if (network?.spec.ingress === true) return { network: network.spec.name, entries: [] };
  const gone = new Set(
    members.filter(({ state }) => state === 'dead' || state === 'left').map(({ id }) => id),
  );
  const states = new Map(members.map(({ id, state }) => [id, state]));
  const remote = endpoints
    .filter(
      ({ owner, record }) => record.networkId === networkId && owner !== self && !gone.has(owner),
    )
    .map(({ owner, record }) => ({ ...record, state: endpointStateOf(record, states.get(owner)) }));
  const local = attachments
    .filter(({ saved }) => saved.networkId === networkId)
    .map(({ saved, assigned }) => ({
      ...saved,
      service: assigned?.service,
      state: assigned?.endpointState,
      isFailing: assigned?.isFailing,
    }));
  return serviceNames(
    network?.spec.name ?? networkId,
    servicesOn(networkId, assignments),
    [...remote, ...local].map(({ name, aliases, addresses, service, state, isFailing }) => ({
      name,
      aliases,
      addresses: addresses.map(withoutPrefix),
      state: state ?? 'ready',
      isFailing,
      service,
    })),
    orderSeed,
  );
}

function servicesOn(networkId: string, { services }: Assignments): NamedService[] {
  return services.flatMap((service) => {
    const network = service.networks.find(({ target }) => target === networkId);
    if (network === undefined) return [];
    const { id, name, labels } = service;
    const ports = service.ports.map(({ name, protocol, targetPort }) => ({
      name,
      protocol,
      port: targetPort,
    }));
    const aliases = network.aliases ?? [];
    const { ceiling } = balanceOfLabels(labels).balance.outlier;
    const stack = labels[NAMESPACE_LABEL];
    return [{ id, name, stack, aliases, vips: vipsOn(service, networkId), ports, ceiling }];
  });
}
