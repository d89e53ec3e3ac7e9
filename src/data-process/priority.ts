/**
 * CPU priority of the data process (ADR 92).
 *
 * The data process forwards packets for every task on the node. With the CPU share of a single task, it falls behind
 * on a saturated host, and its socket buffers fill with seconds of traffic.
 *
 * Linux divides CPU time between scheduling groups first, and a thread's nice value only counts within its group
 * (sched(7)). The group depends on the host, so each case needs its own setting:
 *
 *   no groups            the nice value of each thread
 *   one per session      the nice value of the autogroup; the data process and its standby each lead a session
 *   cgroup with `cpu`    the weight of its systemd scope (`systemd/placement.ts`)
 *
 * All of these are weights, not real-time priorities, so a packet flood cannot lock other processes out.
 */

import { writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { attempt } from '../base/attempt.ts';
import { listThreads } from '../base/io/processes.ts';

/** The agent's nice value. A data process cannot inherit it, because its parent may be a previous data process. */
export const AGENT_NICE_VARIABLE = 'SHOAL_AGENT_NICE';

const NICE_BY_PHASE = {
  /** No traffic depends on the process yet. */
  loading: 0,
  /** Nine times the default weight. That leaves a tenth of the core to ksoftirqd, which drains the NIC's ring. */
  serving: -10,
  /** Traffic is down until the standby has started. It reads no packets before then, so its work is bounded. */
  recovering: -20,
  /** Traffic queues while a handover switches between two processes. Both return to `serving` within a time limit. */
  switching: -20,
};
type Phase = keyof typeof NICE_BY_PHASE;

/** An operator who has lowered the agent's priority gets no boost, and one who has raised it never gets less. */
export function chooseNice(phase: Phase, agentNice: number): number {
  return agentNice > 0 ? agentNice : Math.min(agentNice, NICE_BY_PHASE[phase]);
}

/**
 * Sets the priority of all threads: a busy packet thread would otherwise starve the main thread, which serves DNS and
 * upcalls. Best effort, because it needs CAP_SYS_NICE, threads may exit, and the kernel may lack autogroups.
 *
 * @param pid Must have been spawned with `detached`, or its parent's session would be raised too.
 * @param env The environment of that process.
 */
export function applyPriority(pid: number, phase: Phase, env = process.env): void {
  const nice = chooseNice(phase, Number(env[AGENT_NICE_VARIABLE] ?? 0));
  // `nice` does not lower the agent's own autogroup, and the network must not rank below the agent.
  attempt(() => writeFileSync(`/proc/${pid}/autogroup`, String(Math.min(nice, 0))));
  for (const thread of listThreads(pid)) attempt(() => setPriority(thread, nice));
}

/**
 * Raises the priority of this serving process.
 * @returns The function that restores it before `timeoutMs` have passed.
 */
export function boostPriority(timeoutMs: number): () => void {
  const restore = () => {
    clearTimeout(timer);
    applyPriority(process.pid, 'serving');
  };
  const timer = setTimeout(restore, timeoutMs).unref();
  applyPriority(process.pid, 'switching');
  return restore;
}
