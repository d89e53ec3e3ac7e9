export { withKernelIo, withKernelTotals } from './core/stats.js';
export { removeKernelPath } from './io/devices.js';
export { KernelPath } from './io/kernel-path.js';
export { openVipPairs } from './io/open-vip-pairs.js';
export { kernelUnavailableReason } from './io/programs.js';
