// Tells whether the Node of a package or an agent still gets security fixes. `npm run package` uses this file too.

/** Reads the version from the program's bytes, since it may be for another processor. Node's inspector reports this text. */
export function readNodeVersion(program: Buffer): string | undefined {
  const at = program.indexOf('node.js/v');
  return /^node\.js\/v(\d+\.\d+\.\d+)/.exec(program.toString('latin1', at, at + 24))?.[1];
}

export const readNodeMajor = (program: Buffer): number | undefined =>
  Number.parseInt(readNodeVersion(program) ?? '', 10) || undefined;

/**
 * Returns the last day of support by Node's release schedule. A release of April lasts three years. Up to 26 those had
 * the even numbers, and the odd ones ended in the next June; since then the number is that of the year.
 */
function findEndOfLife(major: number): string {
  if (major >= 26) return `${2003 + major}-04-30`;
  return major % 2 === 0 ? `${2016 + major / 2}-04-30` : `${2013 + (major + 1) / 2}-06-01`;
}

/** Returns the last day of support, if it has passed. */
export function findPastEndOfLife(major: number, nowMs: number): string | undefined {
  const end = findEndOfLife(major);
  // biome-ignore lint/style/noRestrictedGlobals: Parsing a date does not read the clock.
  return nowMs > Date.parse(`${end}T23:59:59Z`) ? end : undefined;
}

/** Returns a warning if the Node is past its end of life. @param use Says what to do with a current one in FOLDER. */
export function checkNodeSupport(major: number | undefined, nowMs: number, use: string): string[] {
  const end = major && findPastEndOfLife(major, nowMs);
  if (!end) return [];
  return [
    `the package contains Node ${major}, which reached its end of life on ${end} and gets no security fixes: unpack a current LTS build for Linux from https://nodejs.org/dist/ into FOLDER, and ${use}`,
  ];
}
