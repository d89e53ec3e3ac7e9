import { writeFileSync } from 'node:fs';
import { inNetnsOrHere } from '../dataplane/io/index.ts';
import { isNetworkSysctl, type Sysctls, sysctlPath } from '../model/network-sysctls.ts';

/** Writes the network sysctls of a container's namespace. A later set overrides an earlier one. @returns The names that failed. */
export function setNamespaceSysctls(netns: string, ...sets: readonly Sysctls[]): string[] {
  const failed: string[] = [];
  for (const [name, value] of sets.flatMap((set) => Object.entries(set))) {
    if (!isNetworkSysctl(name)) continue;
    try {
      inNetnsOrHere(netns, () => writeFileSync(sysctlPath(name), value));
    } catch {
      // The kernel lacks the setting, or the container has ended.
      failed.push(name);
    }
  }
  return failed;
}
