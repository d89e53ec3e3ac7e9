/** Confirms that the published ports of services are open. Usually another program or host is in the way if not. */

import { printable } from '../../base/printable.ts';
import { portKeyOf } from '../../model/floating-addresses.ts';
import { readLabel } from '../../model/labels.ts';
import { namePort } from '../../model/sites.ts';
import { formatWarning } from '../../model/warnings.ts';
import type { ServiceJson } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { assertComplete, CliError } from '../error.ts';
import { poll, type WaitOptions } from './wait.ts';

type Overview = Awaited<ReturnType<SwarmApi['overview']>>;

/** Time for the nodes to open a port that was just released, and to elect the holder of a floating address. */
const SETTLE_MS = 10_000;

/**
 * Warns of a port that only some nodes have opened.
 *
 * @throws CliError CLI_PARTIAL if no node serves a port, or if the managers cannot say.
 */
export async function confirmPorts(
  api: SwarmApi,
  services: readonly ServiceJson[],
  options: WaitOptions,
): Promise<void> {
  const keys = new Set(services.flatMap(listPortKeys));
  if (keys.size === 0) return;
  const ids = new Set(services.map(({ ID }) => ID));
  const look = async () => {
    try {
      const overview = await api.overview();
      return { missing: listUnserved(overview, ids), problems: overview.problems };
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      return { missing: [`the published ports were not checked: ${error.message}`], problems: [] };
    }
  };
  const timeoutMs = Math.min(options.timeoutMs, SETTLE_MS);
  const { missing, problems } = await poll({ ...options, timeoutMs }, async (isLast) => {
    const result = await look();
    return isLast || result.missing.length === 0 ? { text: '', result } : { text: '' };
  });
  assertComplete(missing);
  for (const { code, object, summary, remedy } of problems)
    if (code === 'port_taken' && keys.has(object.name))
      (options.notify ?? console.error)(
        printable(formatWarning(`${summary}: ${remedy}`, 'less_redundancy')),
      );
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
        `no node has opened ${port} for ${name}: see 'shoal status'`,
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
