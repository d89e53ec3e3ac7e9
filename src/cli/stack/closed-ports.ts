/** Confirms that the published ports of services are open. Usually another program or host is in the way if not. */

import { listSome } from '../../base/list-some.ts';
import { printable } from '../../base/printable.ts';
import { portKeyOf } from '../../model/floating-addresses.ts';
import { readLabel } from '../../model/labels.ts';
import { namePort } from '../../model/sites.ts';
import { formatWarning, type Warn } from '../../model/warnings.ts';
import type { ServiceJson } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { assertComplete, CliError } from '../error.ts';
import { poll, type WaitOptions } from './wait.ts';

type Overview = Awaited<ReturnType<SwarmApi['overview']>>;

/** Time for the nodes to open a port that was just released, and to elect the holder of a floating address. */
const SETTLE_MS = 10_000;
/** Some images initialize their data with a temporary server on the loopback address. */
const LOOPBACK_MS = 60_000;
const NAMES_MAX = 5;
export const ACCESS_LABELS = ['shoal.allow-from', 'shoal.bind'];

/**
 * Warns of a port that only some nodes have opened.
 *
 * @param setsAccess The command has written the access rules, so it is complete only when the nodes have them.
 * @throws CliError CLI_PARTIAL if no node serves a port, if one is known to serve it without its access rules, or if
 *   the managers cannot say.
 */
export async function confirmPorts(
  api: SwarmApi,
  services: readonly ServiceJson[],
  options: WaitOptions,
  setsAccess = true,
): Promise<void> {
  const keys = new Set(services.flatMap(listPortKeys));
  if (keys.size === 0) return;
  const ids = new Set(services.map(({ ID }) => ID));
  const restricted = setsAccess ? services.filter(isRestricted) : [];
  const look = async () => {
    try {
      const overview = await api.overview();
      const missing = [
        ...listUnserved(overview, ids),
        ...(await listUnrestricted(api, overview, restricted, 'disconnected')),
      ];
      return { missing, overview };
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      return { missing: [`the published ports were not checked: ${error.message}`] };
    }
  };
  const timeoutMs = Math.min(options.timeoutMs, LOOPBACK_MS);
  const settledMs = performance.now() + SETTLE_MS;
  const { missing, overview } = await poll({ ...options, timeoutMs }, async (isLast) => {
    const result = await look();
    const mayListen = result.overview?.services.some(
      ({ id, isDeaf, closedPorts }) => ids.has(id) && isDeaf && closedPorts,
    );
    const isFinal = isLast || (performance.now() > settledMs && !mayListen);
    return isFinal || result.missing.length === 0 ? { text: '', result } : { text: '' };
  });
  assertComplete(missing);
  if (overview === undefined) return;
  const notify: Warn = (text, kind) =>
    (options.notify ?? console.error)(printable(formatWarning(text, kind)));
  for (const { code, object, summary, remedy } of overview.problems)
    if (code === 'port_taken' && keys.has(object.name))
      notify(`${summary}: ${remedy}`, 'less_redundancy');
  for (const text of await listUnrestricted(api, overview, restricted, 'down'))
    notify(text, 'node_pending');
}

/** A site's service is skipped: only that site's nodes open its ports, and an offline site counts as pending. */
const isRestricted = ({ Spec: { Labels = {} }, Endpoint }: ServiceJson) =>
  ACCESS_LABELS.some((name) => name in Labels) &&
  !!Endpoint?.Ports?.length &&
  !('shoal.site' in Labels);

/** Names the unreachable nodes that serve these ports. They keep forwarding under the last access rules they received. */
async function listUnrestricted(
  api: SwarmApi,
  { nodes }: Overview,
  services: readonly ServiceJson[],
  state: 'disconnected' | 'down',
): Promise<string[]> {
  const away = nodes.filter((node) => node.state === state && !node.hasLeft && !node.isSiteOffline);
  if (away.length === 0) return [];
  const texts = services.map(async ({ ID, Spec, Endpoint }) => {
    const isEverywhere = Endpoint?.Ports?.some(({ PublishMode }) => PublishMode !== 'host');
    const tasks = isEverywhere ? [] : await api.tasks({ service: [ID] });
    const hosts = new Set(
      tasks.filter(({ Status }) => Status.State === 'running').map(({ NodeID }) => NodeID),
    );
    const behind = away.flatMap(({ id, name }) => (isEverywhere || hosts.has(id) ? name : []));
    return behind.length === 0
      ? []
      : `the ports of ${Spec.Name} keep their former access rules on ${listSome(behind, NAMES_MAX)} (${state}) until the agent there reconnects: see 'shoal status'`;
  });
  return (await Promise.all(texts)).flat();
}

function listUnserved(overview: Overview, ids: ReadonlySet<string>): string[] {
  const { problems, nodes, addresses = [] } = overview;
  const services = overview.services.filter(
    ({ id, desired, isSiteOffline }) => ids.has(id) && desired > 0 && !isSiteOffline,
  );
  const explain = (kind: string, isNamed: (name: string) => boolean) =>
    problems
      .filter(
        ({ object, severity }) =>
          object.kind === kind && severity === 'failure' && isNamed(object.name),
      )
      .map(({ summary, remedy }) => `${summary}: ${remedy}`)[0];
  const ports = services.flatMap(({ name, closedPorts = [] }) =>
    closedPorts.map(
      (port) =>
        explain('port', (one) => one === port) ??
        `no node serves ${port} for ${name}: see 'shoal status'`,
    ),
  );
  // A node that has given no report may be the holder.
  const knowsHolders = nodes.every(({ state, answer }) => state === 'down' || answer === 'full');
  const names = new Set(services.map(({ name }) => name));
  const unheld = addresses
    .filter((one) => one.holders.length === 0 && one.services.some((name) => names.has(name)))
    .flatMap(
      ({ address }) =>
        explain('address', (one) => one === address || one.startsWith(`${address} `)) ??
        (knowsHolders ? `no node holds ${address}: see 'shoal status'` : []),
    );
  return [...new Set([...ports, ...unheld])];
}

function listPortKeys({ Spec, Endpoint }: ServiceJson): string[] {
  const { Name: name, Labels: labels = {} } = Spec;
  const addresses = readLabel('shoal.address', labels);
  return (Endpoint?.Ports ?? []).map(({ Protocol = 'tcp', PublishedPort = 0 }) =>
    namePort(portKeyOf(Protocol, PublishedPort, addresses), { name, labels }),
  );
}
