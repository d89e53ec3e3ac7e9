export { findDetour } from './io/detours.js';
export { KernelFlows } from './io/kernel-flows.js';
