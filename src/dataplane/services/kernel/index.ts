export { findDetour } from './io/detours.ts';
export { KernelFlows } from './io/kernel-flows.ts';
