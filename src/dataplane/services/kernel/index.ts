export { KernelFlows } from './io/kernel-flows.js';
