/**
 * Decides whether a failed pull is final. Engines report most failures as text, in words that depend on the engine, its
 * image store and the registry. So the decision rests on the engine's status, and on what the registry tells the agent.
 */
import { classifyApiStatus, type RegistryFailure } from '../../../model/registry-outcome.ts';
import type { EngineError } from './engine-client.ts';
import { TransientPullError } from './pull.ts';

/** The engine has its own reason, such as a signature policy, if it fails this often while the registry works. */
const UNEXPLAINED_MAX = 3;
/** No status shows these faults of the node, and another download would only repeat them. */
const LOCAL_FAULT =
  /no space left|disk quota exceeded|register layer|extract layer|processing tar file|verification failed/i;

export interface ProbeOrder {
  readonly image: string;
  readonly auth: string | undefined;
  readonly signal: AbortSignal;
}

export interface RegistryFault {
  readonly failure: RegistryFailure;
  readonly reason: string;
  /** The registry has responded with an error status, as opposed to a failed connection. */
  readonly isResponse: boolean;
}

/** Asks registries with the agent's own client. No method rejects. */
export interface RegistryProbe {
  /** Tells whether the image's registry has asked this node to pause. */
  isBackingOff(order: Omit<ProbeOrder, 'signal'>): Promise<boolean>;
  /** Returns `undefined` if the registry does not tell the digest. Uses no quota. */
  findDigest(order: ProbeOrder): Promise<string | undefined>;
  /**
   * Returns `undefined` if the registry serves the image's manifests and blobs. Uses quota only for manifests that the
   * node has not read yet, or with `rereadsManifest`.
   */
  probe(
    order: ProbeOrder & { readonly rereadsManifest: boolean },
  ): Promise<RegistryFault | undefined>;
}

export interface FailedPull {
  readonly error: EngineError;
  /** The error is the engine's, and not the resumer's. */
  readonly isInEngine: boolean;
  /** The engine has got the manifests in this attempt. */
  readonly hasNamedLayers: boolean;
  /** Something shows that a registry has the image. */
  readonly isExpected: boolean;
  /** The number of unexplained failures just before this one. */
  readonly unexplained: number;
}

export type PullVerdict =
  | { readonly kind: 'final' }
  /** Also final: the image may be one that only some nodes have, at a site without a registry. */
  | { readonly kind: 'unreachable' }
  | { readonly kind: 'retry'; readonly fault?: RegistryFault; readonly unexplained: number };

export async function judgeFailure(
  { error, isInEngine, hasNamedLayers, isExpected, unexplained }: FailedPull,
  probe: (rereadsManifest: boolean) => Promise<RegistryFault | undefined>,
): Promise<PullVerdict> {
  const isTransient = error instanceof TransientPullError;
  const byStatus = classifyApiStatus(error.status);
  const isRefused = error.status === 400 || byStatus === 'absent' || byStatus === 'denied';
  if (!isTransient && (!isInEngine || isRefused || LOCAL_FAULT.test(error.message)))
    return { kind: 'final' };
  const fault = await probe(isInEngine && !hasNamedLayers);
  if (fault?.failure === 'unavailable') return { kind: 'retry', fault, unexplained: 0 };
  if (fault?.failure === 'unreachable') {
    // The engine may have a route that the agent lacks, so its message says more.
    const isResponse = byStatus === 'unavailable';
    if (!isResponse && !isExpected) return { kind: 'unreachable' };
    return {
      kind: 'retry',
      fault: { ...fault, reason: error.message, isResponse },
      unexplained: 0,
    };
  }
  // An engine that has got the manifests nevertheless has another login, or has taken a short name to another registry.
  if (fault !== undefined && isInEngine && !hasNamedLayers) return { kind: 'final' };
  if (isTransient) return { kind: 'retry', unexplained: 0 };
  if (unexplained + 1 >= UNEXPLAINED_MAX) return { kind: 'final' };
  return { kind: 'retry', unexplained: unexplained + 1 };
}
