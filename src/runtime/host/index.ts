export { CGROUP_PARENT, findOomEvents } from './core/cgroups.ts';
export { readCgroupLayout } from './io/cgroup-tree.ts';
export { type HostRuntimeOptions, openHostRuntime } from './io/host-runtime.ts';
export { checkShim } from './io/shim.ts';
