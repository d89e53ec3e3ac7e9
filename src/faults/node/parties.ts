import type { SwarmView } from '../../agent/swarm/swarm-view.ts';
import { attempt } from '../../base/attempt.ts';
import { groupBy } from '../../base/collections.ts';
import { withoutPrefix } from '../../base/ip-address.ts';
import { isGatewayAttachment } from '../../model/network-routes.ts';
import { formatIdentity, type Identity } from '../../model/policy/index.ts';
import {
  compareTaskStates,
  NAMESPACE_LABEL,
  slotName,
  type TaskObject,
  taskName,
  usesHostNetwork,
} from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';
import { expandContainer, type TemplateNode } from '../../model/templates.ts';
import type { Party } from '../core/parties.ts';

const SHORT_ID_CHARS = 12;

/** @param slot The name of a replica, such as `web.2`. */
export function listNames(identity: Identity, serviceLabels?: Labels, slot?: string): string[] {
  const stack = serviceLabels?.[NAMESPACE_LABEL];
  return [
    formatIdentity(identity),
    ...(stack === undefined ? [] : [`stack:${stack}`]),
    ...(slot === undefined ? [] : [`task:${slot}`]),
  ];
}

/** Returns everything that a fault of tasks can name. */
export function listParties({ manager, assignments }: SwarmView): Party[] {
  const ingress = assignments.networks.find(({ spec }) => spec.ingress)?.id;
  const tasks = manager?.tasks() ?? [];
  const ofTasks = new Set(tasks.flatMap(({ networks }) => networks.map((one) => one.attachmentId)));
  const byService = groupBy(
    tasks.filter(({ desiredState }) => compareTaskStates(desiredState, 'running') <= 0),
    ({ serviceId }) => serviceId,
  );
  const nodes = new Map(
    manager?.nodes().map(({ id, description }) => [id, { ...description, id }]),
  );
  return [
    ...assignments.services.flatMap(({ id, name, labels, networks }) => {
      const replicas: readonly TaskObject[] = byService.get(id) ?? [];
      const common = {
        networkIds: networks.map(({ target }) => target as string),
        isOnHost: replicas.some(({ spec }) => usesHostNetwork(spec)),
      };
      return [
        {
          ...common,
          names: listNames({ kind: 'service', name }, labels),
          nodeIds: replicas.flatMap(({ nodeId }) => nodeId ?? []),
        },
        ...replicas.map((task) => ({
          ...common,
          names: listNames({ kind: 'service', name }, labels, slotName(task)),
          nodeIds: task.nodeId === undefined ? [] : [task.nodeId],
          aliases: listAliases(task, task.nodeId && nodes.get(task.nodeId)),
        })),
      ];
    }),
    ...(manager?.attachments() ?? [])
      .filter(({ id, networkId }) => !ofTasks.has(id) && networkId !== ingress)
      .filter((attachment) => !isGatewayAttachment(attachment))
      .map(({ name, networkId, nodeId }) => ({
        names: listNames({ kind: 'attachment', name }),
        networkIds: [networkId],
        nodeIds: [nodeId],
      })),
  ];
}

/** Everything by which the CLI or a clustered application may refer to a task. */
function listAliases(task: TaskObject, node: TemplateNode | undefined): string[] {
  const ids = [task.id, task.status.container?.id ?? ''];
  const hasHostname = node !== undefined && Boolean(task.spec.container.hostname);
  return [
    taskName(task),
    ...ids.flatMap((id) => [id, id.slice(0, SHORT_ID_CHARS)]),
    ...task.networks.flatMap(({ addresses }) => addresses.map(withoutPrefix)),
    node && `${task.serviceName}.${node.hostname}`,
    hasHostname && attempt(() => expandContainer(task, node).hostname),
  ].flatMap((alias) => alias || []);
}
