import { NO_CLUSTER_VOLUMES } from '../../model/cluster-volumes.ts';
import { notSupported } from '../wire/errors.ts';
import { asObject } from '../wire/json-values.ts';
import { engineRequest } from '../wire/member-names.ts';
import type { Call, Method } from './call.ts';

const VOLUME = /^(?:\/v[\d.]+)?\/volumes\/([^/?]+)(?:\?|$)/;

/**
 * Rejects the creation and the update of a cluster volume. The engine would answer that it is not a swarm manager, or
 * ignore the request's cluster options.
 *
 * @returns The body of an ordinary volume's creation, which had to be read.
 * @throws ApiError API_UNSUPPORTED
 */
export async function refuseClusterVolume(method: Method, call: Call): Promise<unknown> {
  const name = VOLUME.exec(call.url)?.[1];
  // Only cluster volumes can be updated.
  if (method === 'PUT' && name !== undefined) throw notSupported(NO_CLUSTER_VOLUMES);
  // Podman also accepts bodies without a type, which the agent does not read.
  const isJson = /^application\/json\b/i.test(call.header('content-type'));
  if (method !== 'POST' || name !== 'create' || !isJson) return undefined;
  const body = engineRequest(await call.body());
  if (asObject(body)['ClusterVolumeSpec'] != null) throw notSupported(NO_CLUSTER_VOLUMES);
  return body;
}
