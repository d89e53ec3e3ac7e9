export type { ProbedService } from './core/task-probes.js';
export {
  type AddressStatus,
  FloatingAddresses,
  type WantedAddress,
} from './io/floating-addresses.js';
export { type ProbeSource, TaskProber } from './io/task-prober.js';
