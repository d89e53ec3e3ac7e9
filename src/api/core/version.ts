import { badRequest } from '../wire/errors.ts';
import { API_VERSION, API_VERSION_COMMON, API_VERSION_MIN } from '../wire/system-json.ts';

/** Negative if `a` is older than `b`, zero if equal, positive if newer. */
export function compareApiVersions(a: string, b: string): number {
  const left = a.split('.').map(Number);
  const right = b.split('.').map(Number);
  for (let index = 0; index < Math.max(left.length, right.length); index++) {
    const difference = (left[index] ?? 0) - (right[index] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}

export const olderApiVersion = (a: string, b: string): string =>
  compareApiVersions(a, b) < 0 ? a : b;

export const newerApiVersion = (a: string, b: string): string =>
  compareApiVersions(a, b) > 0 ? a : b;

/**
 * Splits `/v1.45` off a path. A path without it keeps its meaning when the agent learns newer versions.
 *
 * @throws ApiError for an unsupported version, with Docker's message.
 */
export function splitVersion(path: string): { readonly version: string; readonly route: string } {
  const [, version, route = path] = /^\/v(\d{1,6}(?:\.\d{1,6}){0,3})(\/.*)$/s.exec(path) ?? [];
  if (version === undefined) return { version: API_VERSION_COMMON, route };
  if (compareApiVersions(version, API_VERSION) > 0) {
    throw badRequest(
      `client version ${version} is too new. Maximum supported API version is ${API_VERSION}`,
    );
  }
  if (compareApiVersions(version, API_VERSION_MIN) < 0) {
    throw badRequest(
      `client version ${version} is too old. Minimum supported API version is ${API_VERSION_MIN}, please upgrade your client to a newer version`,
    );
  }
  return { version, route };
}
