/** A further lane's marker would have the I flag. */
export const LANES_MAX = 8;

/** Under load, a lane's socket and batches may hold 36 MiB. */
const MEMORY_BYTES_PER_LANE = 256 * 2 ** 20;

/** Returns the default number of lanes. The other half of the processors is for the kernel and the tasks. */
export function countLanes(processors: number, memoryBytes: number): number {
  const byMemory = Math.floor(memoryBytes / MEMORY_BYTES_PER_LANE);
  return Math.max(1, Math.min(LANES_MAX, processors >> 1, byMemory));
}
