import { STACK_CHECK_OBJECTS_MAX } from '../../model/releases.ts';
import type { Warn } from '../../model/warnings.ts';
import type { BlobCollection } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { about } from '../error.ts';
import { previewBlob } from './blobs.ts';
import { type Deployment, type PlanOptions, withVersions } from './plan.ts';
import { isSent, previewService } from './update.ts';

/** The API's limit for a request body. */
const REQUEST_BYTES_MAX = 4 << 20;

/** Asks the manager whether a deployer may make all these writes. @throws CliError CLI_SPEC with the missing grants. */
export async function checkGrants(
  api: SwarmApi,
  { stack, newNetworks, networkIds, blobs, services, ids }: Deployment,
  { steps, isDryRun, warn }: PlanOptions & { readonly warn: Warn },
): Promise<void> {
  const sent = await Promise.all(
    services
      .filter(isSent)
      .map(async (one) => ({ ...one, spec: await withVersions(one.spec, ids, steps) })),
  );
  const changed = (kind: BlobCollection) =>
    blobs
      .filter((one) => one.kind === kind && !one.isKept)
      .map((one) => ({ spec: previewBlob(one) }));
  const request = {
    networks: newNetworks.map(({ body }) => ({ spec: body })),
    secrets: changed('secrets'),
    configs: changed('configs'),
    services: sent.map((one) => ({ spec: previewService(one, networkIds), auth: one.auth })),
  };
  const count = Math.max(...Object.values(request).map(({ length }) => length));
  if (count === 0) return;
  if (
    count > STACK_CHECK_OBJECTS_MAX ||
    Buffer.byteLength(JSON.stringify(request)) > REQUEST_BYTES_MAX
  )
    return warn('the stack is too large to check its grants in advance: split it', 'limited_view');
  const query = isDryRun ? '?unsent=true' : '';
  await about(
    'nothing was deployed',
    api.client.call('POST', `/shoal/v1/stacks/${stack.name}/check${query}`, request),
  );
}
