import { randomInt } from 'node:crypto';
import { printable } from '../../../../base/printable.js';
import { EXIT_FAILURE, EXIT_OK, usage } from '../../../../cli/error.js';
import { clientOf, type SocketFlags } from '../../../../cli/flags.js';
import { findNode } from '../../../../cli/node-reference.js';
import { printJson } from '../../../../cli/output.js';
import { markProbeSequence } from '../../../../dataplane/core/policy.js';
import {
  explainTrace,
  sightings,
  TRACE_HTTP_PATH,
  type Traced,
  type TraceStep,
  traced,
  type Witness,
  watched,
} from '../index.js';
import {
  fetchNodes,
  isManager,
  newRun,
  onEach,
  perform,
  STEP_MS_MAX,
  type SwarmMember,
} from './nodes.js';

type TraceFlags = SocketFlags<'published' | 'json', 'from' | 'as' | 'network' | 'http'>;

export async function trace(target: string, flags: TraceFlags): Promise<number> {
  const [, service, port] = /^([^:]+)(?::([1-9]\d*))?$/.exec(target) ?? [];
  if (service === undefined || Number(port) > 65_535)
    throw usage(`'${target}' is not SERVICE or SERVICE:PORT, with a port from 1 to 65535`);
  if (flags.http !== undefined && !TRACE_HTTP_PATH.test(flags.http))
    throw usage(`--http takes a percent-encoded path such as /health, not '${flags.http}'`);
  const client = clientOf(flags, STEP_MS_MAX);
  const nodes: (SwarmMember & Witness)[] = await fetchNodes(client);
  const from = findNode(nodes, flags.from ?? nodes.find(({ isSelf }) => isSelf)?.id ?? '');
  const asked = isManager(nodes)
    ? nodes.filter((node) => node === from || node.state === 'ready')
    : [from];
  const watch = { run: newRun(), service, sequence: markProbeSequence(randomInt(2 ** 31)) };
  await onEach(asked, async (node) => {
    node.tasks = await perform(client, node, 'watch', watch, watched);
  });
  const request = {
    ...watch,
    network: flags.network,
    as: flags.as,
    isPublished: flags.published === true,
    port: port && Number(port),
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
  const steps = explainTrace(outcome, from, nodes);
  const ok = steps.every(({ remedy }) => remedy === undefined);
  const unobserved = nodes
    .filter((node) => node.sightings === undefined)
    .map(({ hostname }) => hostname);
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
