/**
 * Keeps DNS working in a task that a user connects to one of Docker's own networks.
 *
 * Docker then redirects 127.0.0.11 to its embedded resolver, which forwards unknown names to the sandbox's DNS server,
 * 127.0.0.12. A NAT rule leads that address back to the overlays' resolver. The kernel translates a flow's destination
 * only once, so these queries bypass Docker's redirection. The rule disappears with the namespace, and needs no state.
 *
 * Docker keeps its redirection after the last disconnect, but the first fix of CVE-2024-29018 stops its resolver from
 * forwarding then. So another rule bypasses that resolver, also in the sandbox of a user's container.
 */

import { readFile } from 'node:fs/promises';
import { conflict, forbidden, notSupported } from '../../api/index.ts';
import { errorMessage } from '../../base/error.ts';
import type { Assignments } from '../../control/index.ts';
import { hasNftTable, replaceNftTable, routeMulticast } from '../../dataplane/io/index.ts';
import { findReachMode } from '../../model/policy-modes.ts';
import { NAME_SERVER_ADDRESS, SECOND_NAME_SERVER_ADDRESS } from '../../model/resolv-conf.ts';
import type { UserContainers } from '../../runtime/index.ts';

const RULES = `
  chain out {
    type nat hook output priority -110
    ip daddr ${SECOND_NAME_SERVER_ADDRESS} meta l4proto { tcp, udp } th dport 53 dnat to ${NAME_SERVER_ADDRESS}
  }`;

const BYPASS_TABLE = ['ip', 'shoal_bypass'] as const;
/** The kernel applies only the first DNAT rule that matches, so this one, which changes nothing, disables Docker's. */
const bypassRules = (isBypassed: boolean) => `
  chain out {
    type nat hook output priority -110
    ${isBypassed ? `ip daddr ${NAME_SERVER_ADDRESS} meta l4proto { tcp, udp } th dport 53 dnat to ${NAME_SERVER_ADDRESS}` : ''}
  }`;

/** Docker's bridge would become the task's default route, where `shoal.reach` is not enforced. */
export function refuseRestrictedTask(
  assignments: Pick<Assignments, 'tasks' | 'services' | 'cluster'> | undefined,
  taskId: string | undefined,
): void {
  const task = assignments?.tasks.find(({ id }) => id === taskId);
  if (assignments === undefined || task === undefined) return;
  const service = assignments.services.find(({ id }) => id === task.serviceId);
  if (
    findReachMode(service?.labels ?? task.serviceLabels, assignments.cluster.policyLabels ?? {}) ===
    'enforce'
  )
    throw forbidden(
      "this network would bypass the task's shoal.reach rules: connect the other container to an attachable overlay of the service instead",
    );
}

/** Runs before the sandbox is connected. @throws ApiError if the task cannot be connected safely. */
export async function prepareTaskBridge(engine: UserContainers, name: string): Promise<void> {
  if (await engine.isPodman())
    throw notSupported(
      'podman cannot connect a task to its own networks: connect the other container to an attachable overlay of the service instead',
    );
  const sandbox = await engine.find(name);
  if (!sandbox?.isAlive) throw conflict("the task is not running: see 'docker service ps SERVICE'");
  if (sandbox.nameServers.includes(NAME_SERVER_ADDRESS))
    throw conflict(
      "the task would lose DNS, because the engine manages its resolv.conf: make sure that the engine can see the agent's data directory, and replace the task with 'docker service update --force SERVICE'",
    );
  if (!sandbox.nameServers.includes(SECOND_NAME_SERVER_ADDRESS)) return;
  try {
    await replaceNftTable(`/proc/${sandbox.pid}/ns/net`, {
      table: ['ip', 'shoal_names'],
      body: RULES,
      variables: {},
    });
  } catch (error) {
    throw notSupported(`connecting a task needs nftables on its node: ${errorMessage(error)}`);
  }
}

/**
 * Runs after a sandbox was connected or disconnected. A task without the overlays' resolver has Docker's `resolv.conf`, and
 * so the network's names, while it is connected.
 */
export async function followBridges(engine: UserContainers, name: string): Promise<void> {
  const sandbox = await engine.find(name);
  if (!sandbox?.isAlive) return;
  // Best effort, as when the overlay was attached.
  await routeMulticast(`/proc/${sandbox.pid}/ns/net`).catch(() => {});
  if (await engine.isPodman()) return;
  const isConnected = (await engine.networkNames(name)).some((network) => network !== 'none');
  if (sandbox.nameServers.includes(SECOND_NAME_SERVER_ADDRESS)) {
    const netns = `/proc/${sandbox.pid}/ns/net`;
    if (!isConnected || hasNftTable(netns, BYPASS_TABLE))
      await replaceNftTable(netns, {
        table: BYPASS_TABLE,
        body: bypassRules(!isConnected),
        variables: {},
      });
    return;
  }
  const text = await readFile(`/proc/${sandbox.pid}/root/etc/resolv.conf`, 'utf8').catch(() => '');
  const hasResolver = isConnected && text.includes(`nameserver ${NAME_SERVER_ADDRESS}`);
  await engine.overrideResolvConf(name, hasResolver ? text : undefined);
}
