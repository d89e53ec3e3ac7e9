import { isHostImage } from '../../model/host-image.ts';
import { IMAGE_LABEL, type ServiceSpec } from '../../model/service-model.ts';

/**
 * Removes from a new service what its client has sent without the user's request, if that differs from the default here.
 *
 * `docker service create` sends `Init: false` unless it gets `--init`. That is the default of containers. A host task has an
 * init by default, because the kernel keeps the stop signal from a process 1 that has no handler for it.
 * `docker stack deploy`, `docker service update` and other clients send only what the user has set.
 */
export function withoutZeroValues(spec: ServiceSpec, userAgent: string): ServiceSpec {
  const { init, ...container } = spec.task.container;
  const isServiceCreate = userAgent.startsWith('Docker-Client/') && !(IMAGE_LABEL in spec.labels);
  if (!isServiceCreate || init !== false || !isHostImage(container.image)) return spec;
  return { ...spec, task: { ...spec.task, container } };
}
