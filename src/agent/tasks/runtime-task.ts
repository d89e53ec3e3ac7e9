import { withoutPrefix } from '../../base/ip-address.ts';
import {
  type ContainerSpec,
  PREDEFINED_NETWORKS,
  type TaskObject,
  taskName,
} from '../../model/service-model.ts';
import { writeReason } from '../../model/task-reasons.ts';
import { expandContainer, type TemplateNode } from '../../model/templates.ts';
import type { RuntimeTask } from '../../runtime/index.ts';
import { resourceVariables } from '../host/generic-resources.ts';
import { type Blobs, expandBlobs } from './task-templates.ts';

/**
 * Converts a task to the form that runtimes run, with its templates expanded.
 *
 * @throws Error if the task can never run as specified.
 */
export function runtimeTaskOf(
  task: TaskObject & { readonly registryAuth?: string; readonly hasDefaultUser?: true },
  node: TemplateNode,
  blobs: Blobs,
): RuntimeTask {
  const container = expandContainer(task, node);
  const { secrets, configs } = expandBlobs(task, container, node, blobs);
  const { resources, logDriver } = task.spec;
  const name = taskName(task);
  return {
    id: task.id,
    name,
    container: withVariables(container, resourceVariables(task.assignedResources ?? [])),
    ...(task.hasDefaultUser && { hasDefaultUser: true }),
    ...(resources !== undefined && { resources }),
    ...(logDriver !== undefined && { logDriver }),
    labels: {
      ...container.labels,
      'com.docker.swarm.node.id': node.id,
      'com.docker.swarm.service.id': task.serviceId,
      'com.docker.swarm.service.name': task.serviceName,
      'com.docker.swarm.task': '',
      'com.docker.swarm.task.id': task.id,
      'com.docker.swarm.task.name': name,
    },
    secrets,
    configs,
    network: networkOf(task),
    hosts: ownHostsOf(task),
    revision: `${task.serviceId}/${task.specVersion}`,
    ...(task.registryAuth !== undefined && { registryAuth: task.registryAuth }),
  };
}

/** Appended to the user's variables, as in Docker. */
function withVariables(container: ContainerSpec, variables: readonly string[]): ContainerSpec {
  return variables.length === 0
    ? container
    : { ...container, env: [...(container.env ?? []), ...variables] };
}

function networkOf(task: TaskObject): RuntimeTask['network'] {
  if (task.networks.length > 0) return 'resolver';
  const [first] = (task.spec.networks ?? []).map(({ target }) => target as string);
  if (first !== undefined && !PREDEFINED_NETWORKS.has(first)) return 'resolver';
  return first === 'host' ? 'host' : 'isolated';
}

/** A task without an overlay has no address that others can reach: its host name resolves to the loopback, as in Debian. */
function ownHostsOf(task: TaskObject): RuntimeTask['hosts'] {
  if (networkOf(task) === 'isolated') return [{ address: '127.0.1.1', name: '' }];
  // Programs advertise this address to their peers, so the ingress network comes last, as in Docker.
  const requested = task.networks.filter(({ networkId }) =>
    task.spec.networks?.some(({ target }) => target === networkId),
  );
  return (requested.length > 0 ? requested : task.networks).flatMap(({ addresses }) =>
    addresses.map((cidr) => ({ address: withoutPrefix(cidr), name: '' })),
  );
}

/** Status message for a task whose secret or config is not available yet; `undefined` if all are. */
export function missingBlobOf(task: TaskObject, blobs: Blobs): string | undefined {
  const { secrets = [], configs = [] } = task.spec.container;
  const secret = secrets.find(({ secretId }) => !blobs.secrets.has(secretId));
  if (secret !== undefined) return writeReason('awaitsSecret', { name: secret.secretName });
  const config = configs.find(({ configId }) => !blobs.configs.has(configId));
  return config && writeReason('awaitsConfig', { name: config.configName });
}
