const MIB = 1 << 20;
/** Enough for the index of several terabytes of large files. */
const RESERVE_BYTES_MAX = 256 * MIB;

/**
 * Limits for successive prunes of a full repository. restic copies the live data out of partly used packs before it
 * deletes them, so each step uses the space that the earlier ones have freed. The first copies nothing.
 */
export const REPACK_STEPS = ['0', '32M', '256M', '2G', '16G'] as const;

/**
 * Returns the sizes to try for a new reserve, or none if the current one suffices. It must fit a lock and a copy of the
 * index, and gets twice that if possible, so that a growing index does not cause a new upload in every run.
 */
export function planReserve(indexBytes: number, reserveBytes: number): number[] {
  const neededBytes = Math.min(indexBytes + MIB / 2, RESERVE_BYTES_MAX / 2);
  return reserveBytes >= neededBytes ? [] : [2 * neededBytes, neededBytes];
}
