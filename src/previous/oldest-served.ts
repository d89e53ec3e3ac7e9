/** The oldest release with which today's commands and managers work. */
const OLDEST_SERVED = { major: 0, minor: 9 };

/**
 * The client's equivalent of `generationOf`, for responses that name only a version.
 *
 * @param version Such as `0.6.0+1a2b3c4`. A string that is not a version is not outdated.
 */
export function isOutdatedVersion(version: string): boolean {
  const [, major, minor] = /^(\d+)\.(\d+)\./.exec(version) ?? [];
  if (major === undefined) return false;
  return (Number(major) - OLDEST_SERVED.major || Number(minor) - OLDEST_SERVED.minor) < 0;
}
