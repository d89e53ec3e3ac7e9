export { withKernelIo, withKernelTotals } from './core/stats.js';

export {
  attachEgress,
  attachIngress,
  attachSocketLookup,
  BpfMap,
  createMap,
  linkProgram,
  loadProgram,
} from './io/bpf.js';

export { DEVICE_NAME, removeKernelPath, removeUnusedKernelPath } from './io/devices.js';
export { KernelPath } from './io/kernel-path.js';
export { kernelUnavailableReason } from './io/programs.js';
export { UPCALL_TAP } from './io/start.js';
