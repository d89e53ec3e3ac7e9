import {
  classifyApiStatus,
  LOOK_UP_MS_MAX,
  type RegistryFailure,
} from '../model/registry-outcome.ts';
import { AgentClient, refusalStatus } from './client/agent-client.ts';
import type { DistributionJson, PlatformJson } from './client/docker-json.ts';
import { authHeader, type SwarmApi } from './client/swarm-api.ts';
import type { CliError } from './error.ts';

const STATUS_NO_ENGINE = 501;

export type ImageLookUp =
  | {
      readonly kind: 'found';
      /** Empty for an image that a lab takes from the machine's engine. */
      readonly digest: string;
      readonly platforms: readonly PlatformJson[] | undefined;
    }
  | { readonly kind: 'absent'; readonly reason: string }
  | {
      readonly kind: 'unknown';
      readonly cause: Exclude<RegistryFailure, 'absent'> | 'no-engine';
      readonly reason: string;
    };

/**
 * Has the manager ask an image's registry.
 *
 * @param known If the tag still has this digest, the result may lack the platforms.
 * @throws CliError if the manager itself does not respond.
 */
export async function lookUpImage(
  api: SwarmApi,
  image: string,
  auth: string | undefined,
  { signal, known }: { readonly signal?: AbortSignal; readonly known?: string | undefined } = {},
): Promise<ImageLookUp> {
  // The agent's own limit ends the look-up first, with a reason.
  const client = new AgentClient(api.client.socketPath, 2 * LOOK_UP_MS_MAX, signal);
  const path = `/distribution/${image}/json${known === undefined ? '' : `?known=${known}`}`;
  try {
    const response = await client.call('GET', path, undefined, authHeader(auth));
    const { Descriptor, Platforms } = response as DistributionJson;
    // Nodes report 32-bit ARM as `armv7l` and the like, which `arm` would not match.
    const platforms = Platforms?.map(({ architecture, os }) => ({
      Architecture: architecture === 'arm' ? '' : architecture,
      OS: os,
    }));
    return { kind: 'found', digest: Descriptor.digest, platforms };
  } catch (error) {
    signal?.throwIfAborted();
    const status = refusalStatus(error);
    if (status === 0) throw error;
    const cause = status === STATUS_NO_ENGINE ? 'no-engine' : classifyApiStatus(status);
    const { message: reason } = error as CliError;
    return cause === 'absent' ? { kind: 'absent', reason } : { kind: 'unknown', cause, reason };
  }
}
