/** The range of `--kernel-flows`. By default a node has at most `usual`. */
export const KERNEL_FLOWS = { min: 16_384, usual: 1 << 20, max: 1 << 23 } as const;

const MEMORY_BYTES_PER_FLOW = 16_384;

/** Returns the default of `--kernel-flows`: a power of two, as the kernel's arrays of buckets are. */
export function chooseKernelFlows(memoryBytes: number): number {
  const flows = 2 ** Math.round(Math.log2(memoryBytes / MEMORY_BYTES_PER_FLOW));
  return Math.min(KERNEL_FLOWS.usual, Math.max(KERNEL_FLOWS.min, flows));
}
