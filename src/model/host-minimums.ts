/** The oldest kernel and container engine that Shoal runs on. A version that says nothing is never too old. */
export const LINUX_MIN = '5.10';
export const DOCKER_MIN = '20.10';
/** The minor API version of `DOCKER_MIN`. Podman has always reported at least 1.40, which has all that tasks need. */
const API_MINOR_MIN = { docker: 41, podman: 40 };

function isBelow(version: string, minimum: string): boolean {
  const [numbers] = /^\d+\.\d+/.exec(version) ?? [];
  return numbers !== undefined && numbers.localeCompare(minimum, 'en', { numeric: true }) < 0;
}

/** RHEL 8 and its rebuilds keep the number 4.18 while they backport newer features. @param release As from `uname -r`. */
export const isKernelTooOld = (release: string): boolean =>
  isBelow(release, LINUX_MIN) && !/\.el8/.test(release);

/** Docker's development builds have versions such as `dev` or `0.0.0-20240101`. */
export const isDockerTooOld = (version: string): boolean =>
  isBelow(version, DOCKER_MIN) && !version.startsWith('0.0.');

export function isEngineTooOld(apiVersion: string, isPodman: boolean): boolean {
  const minor = /^1\.(\d+)$/.exec(apiVersion)?.[1];
  return minor !== undefined && Number(minor) < API_MINOR_MIN[isPodman ? 'podman' : 'docker'];
}
