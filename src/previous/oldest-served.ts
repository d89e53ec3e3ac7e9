import { PREVIOUS_RELEASE } from './release.ts';

const [OLDEST_MAJOR = 0, OLDEST_MINOR = 0] = PREVIOUS_RELEASE.split('.').map(Number);

/**
 * The client's equivalent of `generationOf`, for responses that name only a version.
 *
 * @param version Such as `0.6.0+1a2b3c4`. A string that is not a version is not outdated.
 */
export function isOutdatedVersion(version: string): boolean {
  const [, major, minor] = /^(\d+)\.(\d+)\./.exec(version) ?? [];
  if (major === undefined) return false;
  return (Number(major) - OLDEST_MAJOR || Number(minor) - OLDEST_MINOR) < 0;
}
