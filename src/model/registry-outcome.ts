/**
 * Why a registry has not described an image. Only `absent` is a definite "no". With the others it is unknown whether the
 * image exists:
 *
 * - `denied`: the registry wants a login, or another one.
 * - `unavailable`: the registry is there, but limits requests or is failing.
 * - `unreachable`: nothing has responded, which is normal at an air-gapped site.
 */
export type RegistryFailure = 'absent' | 'denied' | 'unavailable' | 'unreachable';

/** The statuses of `GET /distribution/NAME/json`, which are Docker's. */
export const FAILURE_STATUSES = {
  absent: 404,
  denied: 403,
  unavailable: 503,
  unreachable: 500,
} as const satisfies Record<RegistryFailure, number>;

/** Classifies the status of an agent or an engine. An engine responds with 500 to every error that it cannot classify. */
export function classifyApiStatus(status: number): RegistryFailure {
  if (status === 404) return 'absent';
  if (status === 401 || status === 403) return 'denied';
  return [429, 502, 503, 504].includes(status) ? 'unavailable' : 'unreachable';
}

/**
 * Limits a whole look-up. That takes up to seven requests on new connections, of five round trips each, so this allows
 * for a round trip of 3 s.
 */
export const LOOK_UP_MS_MAX = 120_000;
