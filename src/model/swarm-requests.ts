import type { ServiceSpec } from './service-model.ts';
import type { Labels } from './swarm-model.ts';

/** Secrets of the swarm that an update of its settings renews. */
export interface Rotation {
  readonly workerToken?: boolean;
  readonly managerToken?: boolean;
  readonly managerUnlockKey?: boolean;
  readonly rootCa?: boolean;
  /** The new root CA; generated if absent. */
  readonly givenRoot?: GivenRoot;
}

/** A root CA of the user: `docker swarm ca --rotate --ca-cert --ca-key`. */
export interface GivenRoot {
  readonly certPem: string;
  /** `keyPem` is absent if an external CA has the key. */
  readonly keyPem?: string | undefined;
}

/** A new version of a secret or config. Only labels may change; the rest is compared. */
export interface BlobUpdate {
  readonly name: string;
  readonly labels: Labels;
  /** Base64; absent: not compared. */
  readonly data?: string;
}

export interface RegistryAuth {
  /** Base64 JSON of `X-Registry-Auth`. */
  readonly encoded?: string;
}

export interface ServiceUpdate {
  readonly spec: ServiceSpec;
  /** Restores the previous spec; `spec` is ignored. */
  readonly rollback: boolean;
  /** The rollback restores the previous spec even if that has never served. */
  readonly isForced?: true;
  readonly auth: RegistryAuth;
  /** Credentials to keep if `auth.encoded` is absent. */
  readonly authFrom: 'spec' | 'previous-spec';
  /** The caller may not run the previous spec, so it must not remain the rollback target. */
  readonly dropsPrevious?: true;
}

export interface ServiceAnswer {
  readonly id: string;
  readonly warnings: readonly string[];
}
