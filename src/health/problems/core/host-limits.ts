/** Problems of a node that works with less than it could, because of its kernel, CPU, memory or NIC. */
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem, defineProblems } from '../../../model/problem-texts.ts';
import { listWords } from './words.ts';

export const createLimitProblem = defineProblems({
  'kernel_path_off/unavailable': (f: { driver: string; reason: string }) => ({
    severity: 'note',
    text: `packets take the slower ${f.driver} driver (${f.reason})`,
    remedy: `remove that cause and restart the agent, or accept this driver with the agent's option --data-path-driver ${f.driver}`,
  }),
  // Doctor lists the peers separately, and merges its finding with a notice that contains its text.
  udp_segmentation_off: (f: { link: string; peers?: readonly string[] }) => ({
    text: `UDP datagrams are lost or damaged with segmentation offload, so the node uses more CPU time to send them one by one${f.peers ? ` to ${listWords(f.peers)}` : ''}`,
    remedy: `update that node's kernel, NIC firmware or hypervisor, or run 'ethtool -K ${f.link} tx-udp-segmentation off' there and make that permanent`,
  }),
  encryption_slow: () => ({
    text: 'the CPU has no AES instructions, so encrypted networks are slower: they use ChaCha20-Poly1305',
    remedy:
      "give a virtual machine the host's CPU type; otherwise place services with heavy traffic on other nodes",
  }),
  memory_low: (f: { mib: number; mibMin: number }) => ({
    text: `the agent has ${f.mib} MiB of memory and needs at least ${f.mibMin} MiB, so it may stall and start tasks late`,
    remedy:
      "add memory to the host, or raise the agent's limit (MemoryMax= in a systemd unit, --memory in a container), and restart the agent",
  }),
  memory_limit_ignored: (f: { services: readonly string[] }) => ({
    text: `the host has no memory cgroup, so the memory limits of ${listWords(f.services)} are not enforced`,
    remedy:
      'on a Raspberry Pi, append cgroup_enable=memory to the line in /boot/firmware/cmdline.txt (/boot/cmdline.txt on older systems); elsewhere remove cgroup_disable=memory from the kernel command line; then reboot',
  }),
});

/** @param bytes The host's memory, or the limit of the agent's cgroup. */
export function checkMemory(bytes: number, mibMin: number): DetectedProblem | undefined {
  const mib = Math.floor(bytes / 2 ** 20);
  return mib < mibMin ? createLimitProblem('memory_low', { mib, mibMin }) : undefined;
}

interface DriverFacts {
  readonly driver: string;
  readonly reason: string;
  readonly hasFullMap: boolean;
  readonly yieldsToIpsec: boolean;
}

/**
 * Losing the kernel path is a warning. Never having had it is a note, unless the operator chose another driver.
 *
 * @param configured The value of `--data-path-driver`.
 */
export function checkKernelPath(
  facts: DriverFacts,
  configured: string,
  hadKernelPath: boolean,
): DetectedProblem | undefined {
  if (facts.driver === 'kernel' || facts.driver === configured) return undefined;
  if (facts.yieldsToIpsec) return createProblem('kernel_path_off/ipsec', facts);
  if (!hadKernelPath) return createLimitProblem('kernel_path_off/unavailable', facts);
  return createProblem(`kernel_path_off/${facts.hasFullMap ? 'full' : 'failed'}`, facts);
}
