import { readFile } from 'node:fs/promises';
import { GUARD_OWNER } from '../../dataplane/host/index.js';
import {
  type Examination,
  type ExposedPort,
  type Finding,
  failure,
  isVmware,
  note,
  PUBLISHED_PORTS_MAX,
  textAndRemedy,
  warning,
} from '../../diagnose/index.js';
import type { AgentConfig } from '../host/config.js';
import type { Engine } from '../host/engine.js';
import type { ActiveSwarm } from '../swarm/active-swarm.js';
import { egressConflict } from '../swarm/egress.js';
import { obstacleWarnings, plainPathWarnings } from '../swarm/encryption-warnings.js';
import type { SwarmNode } from '../swarm/swarm-node.js';
import { examineEgress } from './egress.js';
import { examineDockerUser } from './firewall.js';
import { commonChecks, identityFindings, idleChecks, runChecks } from './host-checks.js';
import { duplicateAddresses, underlayLink } from './host-network.js';

/** Runs the checks that a running agent can make without other nodes. */
export async function examineNode(
  config: AgentConfig,
  node: SwarmNode,
  engine: Engine | undefined,
  limitProblems: readonly string[],
): Promise<Examination> {
  const { active: swarm } = node;
  const { state, error, nodeAddress } = node.describe();
  const common = {
    ...commonChecks(config, engine),
    limits: () => limitProblems.map((text) => warning('descriptor_limit', ...textAndRemedy(text))),
    state: () => node.unusedState().map((text) => warning('unused_state', ...textAndRemedy(text))),
  };
  if (swarm === undefined) {
    const findings = await runChecks({ ...common, ...idleChecks(config, state === 'pending') });
    // The state's finding names a damaged file too, and with its remedy.
    const others = findings.filter(({ cause }) => state !== 'error' || cause !== 'damaged_file');
    return { findings: [stateFinding(state, error), ...others] };
  }
  await swarm.data.refresh();
  swarm.routes.refresh();
  const findings = await runChecks({
    ...common,
    addresses: () => duplicateAddresses([...new Set([nodeAddress, swarm.underlay.address])]),
    certificates: () => identityFindings(swarm.identity, swarm.session.clock.nowMs()),
    egress: () => examineEgress(swarm),
    'DOCKER-USER': () => examineDockerUser(nodeAddress, exposedPorts(swarm)),
    swarm: () => [...swarmFindings(swarm)],
  });
  const published = publishedAt(swarm, nodeAddress);
  if (published.length > PUBLISHED_PORTS_MAX)
    findings.push(
      note(
        'not_checked',
        `only ${PUBLISHED_PORTS_MAX} of its ${published.length} published ports are probed`,
        "try others with 'shoal trace --published'",
      ),
    );
  const peers = swarm.assignments.nodes.map(({ dataPathAddress }) => dataPathAddress);
  const link = await underlayLink(swarm.underlay.address, peers);
  const vendor = await readFile('/sys/class/dmi/id/sys_vendor', 'utf8').catch(() => '');
  const network = {
    link: link?.name ?? 'INTERFACE',
    isVmware: isVmware(vendor, link?.mac ?? ''),
    published: published.slice(0, PUBLISHED_PORTS_MAX),
    paths: [...swarm.paths.list()],
  };
  return { findings, network };
}

function stateFinding(state: string, error: string): Finding {
  if (state === 'inactive')
    return note('swarm_state', 'is in no swarm', "run 'docker swarm init' or 'docker swarm join'");
  if (state === 'locked') return failure('swarm_state', 'is locked', "run 'docker swarm unlock'");
  if (state === 'error') return failure('swarm_state', ...textAndRemedy(error));
  return failure(
    'swarm_state',
    `is not active in its swarm: ${error || state}`,
    "read the agent's log",
  );
}

/** Problems that the agent's subsystems know themselves. */
function* swarmFindings(swarm: ActiveSwarm): Generator<Finding> {
  if (!swarm.session.connected)
    yield failure(
      'no_manager',
      ...textAndRemedy(
        swarm.session.problem ?? 'has no session with a manager: check that one runs',
      ),
    );
  if (swarm.manager?.stats().raft.leader === 0)
    yield failure(
      'no_leader',
      'knows no leader: changes are refused',
      "start or reconnect the other managers, or see 'shoal recover'",
    );
  const { problem } = swarm.session.clock;
  if (problem !== undefined) yield warning('clock_skew', ...textAndRemedy(problem));
  const hidden = egressConflict(swarm.data.facts.egress, swarm.assignments, swarm.routes.routes);
  for (const conflict of [swarm.routes.conflicts(), hidden ?? []].flat())
    yield failure('subnet_overlap', ...textAndRemedy(conflict));
  for (const { owner, problem } of swarm.data.facts.hostProblems)
    yield warning(
      owner === GUARD_OWNER ? 'data_port_open' : 'host_state',
      ...textAndRemedy(problem),
    );
  for (const exceeded of swarm.floods.problems())
    yield warning('multicast_limit', ...textAndRemedy(exceeded));
  for (const text of obstacleWarnings(swarm))
    yield warning('encryption_incomplete', ...textAndRemedy(text));
  for (const text of plainPathWarnings(swarm))
    yield warning('unencrypted_path', ...textAndRemedy(text));
  for (const { key, serviceName, message } of swarm.ingress.problems())
    yield failure(
      'port_taken',
      `${key} of ${serviceName} is not open: ${message}`,
      'free the port, or publish another',
    );
  const { addressConflicts, macConflicts } = swarm.recordStats();
  if (addressConflicts + macConflicts > 0)
    yield failure(
      'duplicate_address',
      'overlay endpoints share an address, and the newer ones are ignored',
      "compare 'shoal network attachments' on the nodes, and attach the newer endpoint again",
    );
}

function publishedAt({ ingress }: ActiveSwarm, address: string) {
  return ingress.stats().ports.flatMap(({ key, serviceName, open, openAt, backends }) => {
    const port = /^tcp\/(\d+)/.exec(key)?.[1];
    const isOpen =
      open && backends.ready > 0 && openAt.some((one) => ['::', '0.0.0.0', address].includes(one));
    return port !== undefined && isOpen ? { port: Number(port), service: serviceName } : [];
  });
}

/** The published ports that other hosts can reach. */
function exposedPorts({ ingress, assignments }: ActiveSwarm): ExposedPort[] {
  const targets = new Map<string, number>();
  for (const { protocol, publishedPort, targetPort } of assignments.tasks.flatMap(
    ({ ports }) => ports ?? [],
  ))
    targets.set(`${protocol}/${publishedPort}`, targetPort);
  return ingress.stats().ports.flatMap(({ key, mode, serviceName, open, openAt }) => {
    const [name = '', protocol, port] = /^(tcp|udp)\/(\d+)/.exec(key) ?? [];
    const isExposed = open && openAt.some((one) => one !== '::1' && !one.startsWith('127.'));
    if (!isExposed || (protocol !== 'tcp' && protocol !== 'udp')) return [];
    const containerPort = mode === 'host' ? targets.get(name) : undefined;
    return { protocol, port: Number(port), containerPort, service: serviceName };
  });
}
