import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { detectCipherSupport } from '../../../dataplane/io/index.ts';
import { sendsEncrypted } from '../../../model/encryption.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { readCgroupLayout } from '../../../runtime/index.ts';
import { underlayLink } from '../../diagnose/node/host-network.ts';
import { checkKernelPath, createLimitProblem, isPlainWord } from '../index.ts';

/** Finds what this node's kernel, CPU or NIC keeps it from doing. @param driver The configured data path driver. */
export async function findHostLimits(
  swarm: SwarmView<'data' | 'timeline' | 'paths' | 'underlay' | 'attachments' | 'tasks'>,
  driver: string,
): Promise<DetectedProblem[]> {
  return [
    checkKernelPath(swarm.data.facts, driver, swarm.timeline.hadKernelPath),
    checkAes(swarm),
    checkMemoryLimits(swarm),
    await checkGso(swarm),
  ].filter((problem) => problem !== undefined);
}

async function checkGso({ paths, underlay }: SwarmView<'paths' | 'underlay'>) {
  const peers = paths.withoutGso();
  if (peers.length === 0) return undefined;
  const addresses = peers.map(({ address }) => address);
  const link = await underlayLink(underlay.address, addresses).catch(() => undefined);
  return createLimitProblem('udp_segmentation_off', {
    link: link !== undefined && isPlainWord(link.name) ? link.name : 'LINK',
    peers: peers.map(({ hostname }) => hostname),
  });
}

function checkAes({ assignments: { nodes, networks }, attachments }: SwarmView<'attachments'>) {
  const attached = new Set<string>(attachments.list().map(({ saved }) => saved.networkId));
  const encrypts = networks.some((network) => attached.has(network.id) && sendsEncrypted(network));
  if (!encrypts || nodes.length < 2) return undefined;
  return detectCipherSupport().lacksAes ? createLimitProblem('encryption_slow') : undefined;
}

function checkMemoryLimits({ assignments, tasks }: SwarmView<'tasks'>) {
  const limited = assignments.tasks.filter(
    ({ id, spec }) =>
      spec.resources?.limits?.memoryBytes && tasks?.worker.status(id)?.state === 'running',
  );
  // An agent that sees no cgroup hierarchy knows nothing about that of the engine.
  if (limited.length === 0 || readCgroupLayout()?.folders.has('memory') !== false) return undefined;
  const services = limited.map(({ serviceName }) => serviceName);
  return createLimitProblem('memory_limit_ignored', { services });
}
