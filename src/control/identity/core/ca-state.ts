import { assert } from '../../../base/assert.ts';
import { joinPem } from '../../wire/pem.ts';
import type { CaState, RetiredRoot } from '../wire/ca-state.ts';

/**
 * Time after a rotation in which certificates of the old root CA can still be renewed, for nodes that were
 * offline.
 */
export const RETIRED_ROOT_MS = 366 * 86_400_000;
/** Retired root CAs to keep; the oldest are dropped. */
const RETIRED_ROOTS_MAX = 4;

/** The root CA that signs new certificates: during a rotation the new one. */
export function issuingRoot(state: CaState): Pick<CaState, 'rootPem' | 'rootKeyPem'> {
  return state.rotation ?? state;
}

/**
 * PEM of the trusted root CAs. The first one is named by the join tokens, the last one signs: a node whose
 * certificate is not from the last one must renew it.
 */
export function trustBundle(state: CaState): string {
  return joinPem([state.rootPem, state.rotation?.rootPem ?? '']);
}

/** Retired root CAs whose certificates can still be renewed, newest first. */
export function graceRoots(state: CaState, nowMs: number): readonly RetiredRoot[] {
  return (state.retired ?? []).filter(({ retiredAtMs }) => nowMs <= retiredAtMs + RETIRED_ROOT_MS);
}

/**
 * Cross-signed intermediates to append to a certificate from `issuingRoot`: for peers that do not trust the
 * new root CA yet, and on managers also for nodes that were offline during earlier rotations.
 */
export function issuerChain(state: CaState, role: 'worker' | 'manager', nowMs: number): string {
  const rotating = state.rotation?.crossSignedPem ?? '';
  const retired = role === 'manager' ? graceRoots(state, nowMs) : [];
  return joinPem([rotating, ...retired.map(({ crossSignedPem }) => crossSignedPem)]);
}

/** Makes the new root CA the only trusted one. Requires new join tokens. */
export function finishRotation(state: CaState, atMs: number): CaState {
  const { rotation, rootPem, forceRotate } = state;
  assert(rotation !== undefined, 'a rotation is in progress');
  const retired = { rootPem, crossSignedPem: rotation.crossSignedPem, retiredAtMs: atMs };
  return {
    rootPem: rotation.rootPem,
    rootKeyPem: rotation.rootKeyPem,
    retired: [retired, ...graceRoots(state, atMs)].slice(0, RETIRED_ROOTS_MAX),
    forceRotate,
  };
}

/**
 * Returns to the current root CA. Certificates of the cancelled one stay valid until they are renewed, through
 * their cross-signed intermediate.
 */
export function cancelRotation(state: CaState): CaState {
  const { rotation: _cancelled, ...rest } = state;
  return rest;
}

/** Target rate of renewals during a rotation, over all managers. */
const ROTATION_RENEWALS_PER_SECOND = 250;
const ROTATION_SPREAD_MS_MAX = 60_000;

/**
 * Delay before a node renews its certificate for a new root CA, to spread the load.
 * @param fraction The node's random number in [0, 1).
 */
export function rotationDelayMs(nodes: number, fraction: number): number {
  const spreadMs = (nodes * 1_000) / ROTATION_RENEWALS_PER_SECOND;
  return Math.min(ROTATION_SPREAD_MS_MAX, spreadMs) * fraction;
}
