/** Chooses the subordinate ids that a rootless lab maps; see subuid(5) and newuidmap(1). */

/** Enough for every account of a distribution, including `nobody` (65534). */
const SUBORDINATE_IDS_MAX = 65_536;

/**
 * Maps the user's own id to 0, and the user's largest subordinate range to the ids from 1.
 *
 * @param file The contents of /etc/subuid or /etc/subgid.
 * @param owners The user's name and numeric uid; both files accept either.
 * @returns The arguments of newuidmap or newgidmap after the pid; `undefined` if the user has no range.
 */
export function planIdMap(
  file: string,
  owners: readonly string[],
  ownId: number,
): readonly number[] | undefined {
  const [range] = file
    .split('\n')
    .map((line) => line.trim().split(':'))
    .filter(([owner = '', ...ids]) => owners.includes(owner) && ids.every(isPositiveInteger))
    .map(([, first, count]) => ({ first: Number(first), count: Number(count) }))
    // The kernel rejects overlapping ranges.
    .filter(({ first, count }) => count > 0 && (ownId < first || ownId >= first + count))
    .sort((a, b) => b.count - a.count);
  return range && [0, ownId, 1, 1, range.first, Math.min(range.count, SUBORDINATE_IDS_MAX)];
}

const isPositiveInteger = (text: string): boolean => /^[1-9]\d{0,9}$/.test(text);
