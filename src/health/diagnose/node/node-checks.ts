import { readFile } from 'node:fs/promises';
import type { AgentConfig } from '../../../agent/host/config.ts';
import type { OwnNode, SwarmView } from '../../../agent/swarm/swarm-view.ts';
import type { Runtimes } from '../../../agent/tasks/runtimes.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import {
  type Examination,
  type ExposedPort,
  engineVersionProblems,
  isVmware,
  PROBED_PORTS_MAX,
  toDoctorForm,
} from '../index.ts';
import { examineEgress } from './egress.ts';
import { examineDockerUser } from './firewall.ts';
import { checkDisk, idleChecks, runChecks } from './host-checks.ts';
import { duplicateAddresses, underlayLink, unusedUplinks } from './host-network.ts';

export interface ExaminedParts {
  readonly config: AgentConfig;
  readonly node: OwnNode;
  readonly runtimes: Pick<Runtimes, 'descriptions'>;
}

/** The probes of the same run know better than these notices. */
const PROBED = ['disk_full', 'disk_unwritable', 'disk_slow', 'published_port_unserved'];

/**
 * Runs the checks that are too costly for the list of problems.
 *
 * @param notices They become findings. The command asks for them if its list of problems lacks this node's report.
 */
export async function examineNode(
  { config, node, runtimes }: ExaminedParts,
  notices: readonly DetectedProblem[],
): Promise<Examination> {
  const { active: swarm } = node;
  const { state, nodeAddress } = node.describe();
  const common = {
    notices: () => notices.filter(({ code }) => !PROBED.includes(code)),
    engine: () => runtimes.descriptions.flatMap(engineVersionProblems),
    disk: () => checkDisk(config),
    uplinks: () => unusedUplinks(config.uplinks),
  };
  if (swarm === undefined) {
    const problems = await runChecks({ ...common, ...idleChecks(config, state === 'pending') });
    // The state's problem names a damaged file too, and with its remedy.
    const shown = problems.filter(({ code }) => state !== 'error' || code !== 'damaged_file');
    return { findings: shown.map(toDoctorForm) };
  }
  const problems = await runChecks({
    ...common,
    addresses: () => duplicateAddresses([...new Set([nodeAddress, swarm.underlay.address])]),
    egress: () => examineEgress(swarm, config),
    'DOCKER-USER': () => examineDockerUser(nodeAddress, exposedPorts(swarm)),
  });
  const published = publishedAt(swarm, nodeAddress);
  const count = published.length;
  if (count > PROBED_PORTS_MAX)
    problems.push(createProblem('not_checked/many_ports', { probed: PROBED_PORTS_MAX, count }));
  const peers = swarm.assignments.nodes.map(({ dataPathAddress }) => dataPathAddress);
  const link = await underlayLink(swarm.underlay.address, peers);
  const vendor = await readFile('/sys/class/dmi/id/sys_vendor', 'utf8').catch(() => '');
  const network = {
    link: link?.name ?? 'INTERFACE',
    isVmware: isVmware(vendor, link?.mac ?? ''),
    published: published.slice(0, PROBED_PORTS_MAX),
    paths: [...swarm.paths.list()],
  };
  return { findings: problems.map(toDoctorForm), network };
}

function publishedAt({ ingress }: SwarmView<'ingress'>, address: string) {
  return ingress.stats().ports.flatMap(({ key, serviceName, open, openAt, backends }) => {
    const port = /^tcp\/(\d+)/.exec(key)?.[1];
    const isOpen =
      open && backends.ready > 0 && openAt.some((one) => ['::', '0.0.0.0', address].includes(one));
    return port !== undefined && isOpen ? { port: Number(port), service: serviceName } : [];
  });
}

/** The published ports that other hosts can reach. */
function exposedPorts({ ingress, assignments }: SwarmView<'ingress'>): ExposedPort[] {
  const own = assignments.tasks.flatMap(({ ports }) => ports ?? []);
  const targets = new Map(
    own.map((one) => [`${one.protocol}/${one.publishedPort}`, one.targetPort]),
  );
  return ingress.stats().ports.flatMap(({ key, mode, serviceName, open, openAt }) => {
    const [name = '', protocol, port] = /^(tcp|udp)\/(\d+)/.exec(key) ?? [];
    const isExposed = open && openAt.some((one) => one !== '::1' && !one.startsWith('127.'));
    if (!isExposed || (protocol !== 'tcp' && protocol !== 'udp')) return [];
    const containerPort = mode === 'host' ? targets.get(name) : undefined;
    return { protocol, port: Number(port), containerPort, service: serviceName };
  });
}
