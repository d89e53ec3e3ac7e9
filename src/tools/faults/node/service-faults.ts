import type { Log } from '../../../agent/host/log.js';
import type { OwnNode, SwarmView } from '../../../agent/swarm/swarm-view.js';
import { entryOf } from '../../../base/collections.js';
import { OperationQueue } from '../../../base/io/operation-queue.js';
import { withoutPrefix } from '../../../base/ip-address.js';
import type { EndpointRecord } from '../../../dataplane/overlay/index.js';
import { formatIdentity, type Identity, identifyEndpoint } from '../../../features/policy/index.js';
import { compareTaskStates, NAMESPACE_LABEL } from '../../../model/service-model.js';
import type { Labels } from '../../../model/swarm-model.js';
import { deriveServiceTargets, type Party } from '../core/services.js';
import type { Fault, ServiceTargets } from '../wire/messages.js';

const NOTHING: ServiceTargets = { links: [], targets: {} };

/** Keeps the injector's targets up to date while tasks start and stop during a fault between services. */
export class ServiceFaults {
  readonly #node: OwnNode;
  readonly #log: Log;
  readonly #send: (targets: ServiceTargets) => Promise<unknown>;
  #faults: readonly Fault[] = [];
  /** The injector has these targets, as JSON. */
  #sent = JSON.stringify(NOTHING);
  readonly #updates = new OperationQueue();
  #next: Promise<void> | undefined;

  constructor(node: OwnNode, log: Log, send: (targets: ServiceTargets) => Promise<unknown>) {
    this.#node = node;
    this.#log = log;
    this.#send = send;
    node.onActive.add(() => this.#follow());
  }

  setFaults(all: readonly Fault[]): void {
    const faults = all.filter(({ between }) => between !== undefined);
    const idsOf = (list: readonly Fault[]) => list.map(({ id }) => id).join();
    if (idsOf(faults) === idsOf(this.#faults)) return;
    this.#faults = faults;
    this.#follow();
  }

  /** Resolves when the injector has the current targets. Calls that wait for a running update share the next one. */
  update(): Promise<void> {
    this.#next ??= this.#updates.run(async () => {
      this.#next = undefined;
      const swarm = this.#node.active;
      if (swarm === undefined) return;
      const targets = this.#faults.length > 0 ? findTargets(swarm, this.#faults) : NOTHING;
      const json = JSON.stringify(targets);
      if (json === this.#sent) return;
      this.#sent = json;
      await this.#send(targets);
    });
    return this.#next;
  }

  #follow(): void {
    const follower = () =>
      this.update().catch(({ message }: Error) =>
        this.#log.error({ error: message }, 'fault not applied to all tasks'),
      );
    const endpoints = this.#node.active?.endpoints;
    if (endpoints) endpoints.follower = this.#faults.length > 0 ? follower : undefined;
    void follower();
  }
}

function listNames(identity: Identity, serviceLabels?: Labels): string[] {
  const stack = serviceLabels?.[NAMESPACE_LABEL];
  return [formatIdentity(identity), ...(stack === undefined ? [] : [`stack:${stack}`])];
}

/** The ingress network is left out: it carries the clients of published ports, and no name resolves to it. */
function findTargets(
  { assignments, endpoints }: SwarmView<'endpoints'>,
  faults: readonly Fault[],
): ServiceTargets {
  const labels = new Map(assignments.services.map((service) => [service.name, service.labels]));
  const namesOf = (record: EndpointRecord) =>
    listNames(identifyEndpoint(record, false), labels.get(record.service?.name ?? ''));
  const ingress = assignments.networks.find(({ spec }) => spec.ingress)?.id;
  const interfaces = endpoints
    .own()
    .filter(([, { record }]) => record.networkId !== ingress)
    .map(([id, { netns, netnsId, record }]) => {
      const { networkId, mac } = record;
      return { id, netns, netnsId, mac, networkId, names: namesOf(record) };
    });
  return deriveServiceTargets(faults, interfaces, (networkId) => [
    ...endpoints.on(networkId).map((record) => ({
      names: namesOf(record),
      addresses: record.addresses.map(withoutPrefix),
    })),
    ...assignments.services.map(({ name, labels, virtualIps }) => ({
      names: listNames({ kind: 'service', name }, labels),
      addresses: virtualIps.flatMap((vip) =>
        vip.networkId === networkId && vip.address ? withoutPrefix(vip.address) : [],
      ),
    })),
  ]);
}

/** Returns all that a fault between services can name. */
export function listParties({ manager, assignments }: SwarmView): Party[] {
  const ingress = assignments.networks.find(({ spec }) => spec.ingress)?.id;
  const ofTasks = new Set<string>();
  const hosts = new Map<string, string[]>();
  for (const { serviceId, nodeId, networks, desiredState } of manager?.tasks() ?? []) {
    for (const { attachmentId } of networks) ofTasks.add(attachmentId);
    if (nodeId !== undefined && compareTaskStates(desiredState, 'running') <= 0)
      entryOf(hosts, serviceId, () => []).push(nodeId);
  }
  return [
    ...assignments.services.map(({ id, name, labels, networks }) => ({
      names: listNames({ kind: 'service', name }, labels),
      networkIds: networks.map(({ target }) => target as string),
      nodeIds: hosts.get(id) ?? [],
    })),
    ...(manager?.attachments() ?? [])
      .filter(({ id, networkId }) => !ofTasks.has(id) && networkId !== ingress)
      .map(({ name, networkId, nodeId }) => ({
        names: listNames({ kind: 'attachment', name }),
        networkIds: [networkId],
        nodeIds: [nodeId],
      })),
  ];
}
