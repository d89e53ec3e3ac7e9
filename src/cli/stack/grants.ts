import { STACK_CHECK_OBJECTS_MAX } from '../../model/releases.js';
import type { BlobCollection } from '../client/docker-json.js';
import type { SwarmApi } from '../client/swarm-api.js';
import type { Stack, StackNetwork } from '../compose/convert.js';
import { about } from '../error.js';
import { type MatchedBlob, previewBlob } from './blobs.js';
import { isSent, previewService, type ResolvedService } from './update.js';

/** The API's limit for a request body. */
const REQUEST_BYTES_MAX = 4 << 20;

interface Writes {
  readonly stack: Stack;
  readonly newNetworks: readonly StackNetwork[];
  readonly networkIds: ReadonlyMap<string, string>;
  readonly blobs: readonly MatchedBlob[];
  /** Their secrets and configs have ids. */
  readonly services: readonly ResolvedService[];
}

/** Asks the manager whether a deployer may make all these writes. @throws CliError CLI_SPEC with the missing grants. */
export async function checkGrants(
  api: SwarmApi,
  { stack, newNetworks, networkIds, blobs, services }: Writes,
  warn: (message: string) => void,
): Promise<void> {
  const changed = (kind: BlobCollection) =>
    blobs
      .filter((one) => one.kind === kind && !one.isKept)
      .map((one) => ({ spec: previewBlob(one) }));
  const request = {
    networks: newNetworks.map(({ body }) => ({ spec: body })),
    secrets: changed('secrets'),
    configs: changed('configs'),
    services: services
      .filter(isSent)
      .map((one) => ({ spec: previewService(one, networkIds), auth: one.auth })),
  };
  const count = Math.max(...Object.values(request).map(({ length }) => length));
  if (count === 0) return;
  if (
    count > STACK_CHECK_OBJECTS_MAX ||
    Buffer.byteLength(JSON.stringify(request)) > REQUEST_BYTES_MAX
  )
    return warn('the stack is too large to check its grants in advance: split it');
  await about(
    'nothing was deployed',
    api.client.call('POST', `/shoal/v1/stacks/${stack.name}/check`, request),
  );
}
