import { randomInt } from 'node:crypto';
import { canonicalAddress } from '../../../base/ip-address.ts';
import { printable } from '../../../base/printable.ts';
import { EXIT_FAILURE, EXIT_OK, usage } from '../../../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { findNode } from '../../../cli/node-reference.ts';
import { printJson } from '../../../cli/output.ts';
import { markProbeSequence } from '../../../dataplane/core/policy.ts';
import {
  explainRouteTrace,
  explainTrace,
  routeTraced,
  sightings,
  TRACE_HTTP_PATH,
  type Traced,
  type TraceStep,
  traced,
  type Witness,
  watched,
} from '../index.ts';
import {
  fetchNodes,
  isManager,
  newRun,
  onEach,
  perform,
  STEP_MS_MAX,
  type SwarmMember,
} from './nodes.ts';

type TraceFlags = SocketFlags<'published' | 'json', 'from' | 'as' | 'network' | 'http'>;

function parseTarget(target: string, flags: TraceFlags) {
  const [, service, port] = /^([^:[]+|\[[^\]]+\])(?::([1-9]\d*))?$/.exec(target) ?? [];
  if (service === undefined || Number(port) > 65_535)
    throw usage(
      `'${target}' is not SERVICE or SERVICE:PORT, with a port from 1 to 65535; write a routed address as IPV4:PORT or [IPV6]:PORT`,
    );
  const address = canonicalAddress(service.replace(/^\[|\]$/g, ''));
  if (address !== undefined && (!port || !flags.as || flags.network !== undefined))
    throw usage(
      `the route to an address depends on the client: write ${service}:${port ?? 'PORT'} --as SERVICE, without --network or --published`,
    );
  return { service, address, port: port === undefined ? undefined : Number(port) };
}

export async function trace(target: string, flags: TraceFlags): Promise<number> {
  const { service, address, port } = parseTarget(target, flags);
  if (flags.http !== undefined && !TRACE_HTTP_PATH.test(flags.http))
    throw usage(`--http takes a percent-encoded path such as /health, not '${flags.http}'`);
  const client = createAgentClient(flags, STEP_MS_MAX);
  const nodes: (SwarmMember & Witness)[] = await fetchNodes(client);
  const from = findNode(nodes, flags.from ?? nodes.find(({ isSelf }) => isSelf)?.id ?? '');
  const sequence = markProbeSequence(randomInt(2 ** 31));
  if (address !== undefined) {
    const request = { address, port, sequence, as: flags.as, httpPath: flags.http };
    const outcome = await perform(client, from, 'route', request, routeTraced);
    return printTrace(explainRouteTrace(outcome, from, nodes), [], flags);
  }
  const asked = isManager(nodes)
    ? nodes.filter((node) => node === from || node.state === 'ready')
    : [from];
  const watch = { run: newRun(), service, sequence };
  await onEach(asked, async (node) => {
    node.tasks = await perform(client, node, 'watch', watch, watched);
  });
  const request = {
    ...watch,
    network: flags.network,
    as: flags.as,
    isPublished: flags.published === true,
    port,
    listeningPort: asked.flatMap(({ tasks = [] }) =>
      tasks.flatMap(({ listening }) => listening),
    )[0],
    httpPath: flags.http,
  };
  let outcome: Traced;
  try {
    outcome = await perform(client, from, 'request', request, traced);
  } finally {
    await onEach(asked, async (node) => {
      node.sightings = node.tasks && (await perform(client, node, 'sightings', watch, sightings));
    });
  }
  const unobserved = nodes
    .filter((node) => node.sightings === undefined)
    .map(({ hostname }) => hostname);
  return printTrace(explainTrace(outcome, from, nodes), unobserved, flags);
}

/** @returns The exit code. */
function printTrace(
  steps: readonly TraceStep[],
  unobserved: readonly string[],
  flags: TraceFlags,
): number {
  const ok = steps.every(({ remedy }) => remedy === undefined);
  if (flags.json) printJson({ ok, steps, unobserved });
  else console.log(formatTrace(steps, unobserved));
  return ok ? EXIT_OK : EXIT_FAILURE;
}

export function formatTrace(steps: readonly TraceStep[], unobserved: readonly string[]): string {
  const lines = steps.flatMap(({ step, text, remedy }) =>
    remedy === undefined
      ? `ok      ${step.padEnd(7)} ${text}`
      : [`FAILED  ${step.padEnd(7)} ${text}`, `        remedy: ${remedy}`],
  );
  if (unobserved.length > 0) lines.push(`Not observed: ${unobserved.join(', ')}`);
  return lines.map(printable).join('\n');
}
