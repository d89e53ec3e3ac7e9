export { CGROUP_PARENT, findOomEvents } from './core/cgroups.js';
export { readCgroupLayout } from './io/cgroup-tree.js';
export { type HostRuntimeOptions, openHostRuntime } from './io/host-runtime.js';
