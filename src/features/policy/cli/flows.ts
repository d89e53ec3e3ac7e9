/** The form of `shoal flows` that shows who talks to whom in the whole swarm. */

import { setTimeout as delay } from 'node:timers/promises';
import { nearestWord } from '../../../base/nearest-word.ts';
import { printable, printableJson } from '../../../base/printable.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { SWARM_NETWORKS } from '../../../cli/client/docker-json.ts';
import { assertComplete, CliError, usage } from '../../../cli/error.ts';
import { parseDurationFlag, type SocketFlags } from '../../../cli/flags.ts';
import { layOutTable, printJson } from '../../../cli/output.ts';
import { type Color, paint } from '../../../cli/terminal/lines.ts';
import { describeTerminal } from '../../../cli/terminal/streams.ts';
import { formatAge } from '../../../cli/terminal/units.ts';
import { warn } from '../../../cli/warn.ts';
import { counted } from '../../../health/problems/core/words.ts';
import { describeFlowScope, describeMissingFlows } from '../../../model/policy/edges.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import {
  coveredFromMs,
  describeGaps,
  formatEdgePort,
  formatEnd,
  SWARM_FLOWS_PATH,
  type SwarmEdge,
  type SwarmFlows,
  VERDICTS,
} from '../index.ts';

declare module '../../../cli/client/routes.ts' {
  interface ShoalAnswers {
    'GET swarm-flows': SwarmFlows;
    'POST swarm-flows': SwarmFlows;
  }
}

export type SwarmFlowsFlags = SocketFlags<
  'follow' | 'json',
  'service' | 'stack' | 'network' | 'verdict' | 'since' | 'limit'
>;

/** A manager asks at most 50 nodes a second for one follower. */
const FOLLOW = { intervalMs: 1000, msPerNode: 20 };
const TONES: Readonly<Record<SwarmEdge['verdict'], Color | undefined>> = {
  allowed: undefined,
  audited: 'warning',
  denied: 'bad',
};

function createQuery({ service, stack, network, verdict, since }: SwarmFlowsFlags) {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries({ service, stack, network, verdict })) {
    if (value?.trim() === '') throw usage(`--${name} needs a value`);
    if (value !== undefined) query.set(name, value.trim());
  }
  const verdicts = verdict?.split(',').map((word) => {
    const known = VERDICTS.find((one) => one === word.trim().toLowerCase());
    if (known !== undefined) return known;
    throw usage(`--verdict must be allowed, audited or denied, not '${printable(word)}'`);
  });
  if (verdicts !== undefined) query.set('verdict', verdicts.join());
  if (since !== undefined)
    query.set('sinceMs', String(parseDurationFlag('--since', since, '1s', '1h')));
  return query;
}

const request = (
  client: AgentClient,
  query: URLSearchParams,
  body?: unknown,
): Promise<SwarmFlows> => client.call(body ? 'POST' : 'GET', `${SWARM_FLOWS_PATH}?${query}`, body);

/** Returns the flows of the period, and the connections that are open now. */
export function fetchFlows(client: AgentClient, flags: SwarmFlowsFlags): Promise<SwarmFlows> {
  const query = createQuery(flags);
  query.set('open', 'true');
  if (flags.limit !== undefined) query.set('limit', flags.limit);
  return request(client, query);
}

const cellsOf = (edge: SwarmEdge) => [
  formatEnd(edge.source),
  formatEnd(edge.destination),
  formatEdgePort(edge),
  edge.network || '-',
  edge.verdict,
  String(edge.count || '-'),
];
const HEADER = ['SOURCE', 'DESTINATION', 'PORT', 'NETWORK', 'VERDICT', 'FLOWS'];

function colour(text: string, edge: SwarmEdge | undefined, hasColour: boolean): string {
  return paint([{ text, tone: edge && TONES[edge.verdict] }], { columns: Infinity, hasColour });
}

export function formatSwarmFlows({ flows, total, toMs }: SwarmFlows, hasColour = false): string {
  const rows = flows.map((edge) => [
    ...cellsOf(edge),
    String(edge.open || '-'),
    edge.open > 0 ? 'now' : `${formatAge(toMs - edge.lastMs)} ago`,
  ]);
  const table = layOutTable([...HEADER, 'OPEN', 'LAST'], rows);
  return [
    ...table.flatMap((lines, i) => lines.map((line) => colour(line, flows[i - 1], hasColour))),
    ...(total > flows.length
      ? [`… and ${total - flows.length} more: use a filter or --limit`]
      : []),
  ].join('\n');
}

/** An empty table would not tell a mistyped name from one without flows. Only a manager lists the names. */
async function checkNames(
  client: AgentClient,
  { service, stack, network }: SwarmFlowsFlags,
): Promise<void> {
  const [services, networks] = await Promise.all([
    client.get('/services'),
    client.get(SWARM_NETWORKS),
  ]);
  const check = (kind: string, name: string | undefined, names: string[], ids: string[] = []) => {
    if (name === undefined || names.includes(name) || ids.includes(name)) return;
    const nearest = names.find((one) => one.endsWith(`_${name}`)) ?? nearestWord(name, names);
    warn(
      `there is no ${kind} ${name}: ${nearest ? `did you mean ${nearest}?` : `see 'docker ${kind} ls'`}`,
      'nothing_found',
    );
  };
  const name = service?.trim().replace(/^service:/, '');
  if (!/:|^(ingress|unknown)$/.test(name ?? ''))
    check(
      'service',
      name,
      services.map(({ Spec }) => Spec.Name),
      services.map(({ ID }) => ID),
    );
  check(
    'stack',
    stack?.trim(),
    services.flatMap(({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL] ?? []),
  );
  check(
    'network',
    network?.trim(),
    networks.map(({ Name }) => Name),
    networks.map(({ Id }) => Id),
  );
}

/** Prints a line for each edge that has new flows, until the process is ended. It outlasts a restart of the agent. */
async function follow(
  client: AgentClient,
  flags: SwarmFlowsFlags,
  hasColour: boolean,
): Promise<never> {
  const query = createQuery(flags);
  const showsPast = query.has('sinceMs');
  if (!showsPast) query.set('sinceMs', '0');
  const cursors: Record<string, number> = {};
  const widths = [8, 20, 20, 9, 16, 7];
  const formatLine = (cells: readonly string[]) =>
    cells
      .map((cell, i) => {
        widths[i] = Math.max(widths[i] ?? 0, printable(cell).length);
        return printable(cell).padEnd(widths[i]);
      })
      .join('   ')
      .trimEnd();
  let answer: SwarmFlows | string = await request(client, query, { cursors });
  if (answer.scope === 'swarm') await checkNames(client, flags).catch(() => {});
  if (!flags.json) console.log(formatLine(['TIME', ...HEADER]));
  query.set('sinceMs', '0');
  for (let warned: string[] = [], isFirst = true; ; isFirst = false) {
    const gaps = typeof answer === 'string' ? [answer] : describeGaps(answer);
    for (const gap of gaps) if (!warned.includes(gap)) warn(gap, 'limited_view');
    warned = gaps;
    const { flows = [], nodes = [] } = typeof answer === 'string' ? {} : answer;
    // The first answer only sets the cursors.
    for (const edge of isFirst && !showsPast ? [] : flows.toSorted((a, b) => a.lastMs - b.lastMs)) {
      const time = new Date(edge.lastMs).toTimeString().slice(0, 8);
      const line = flags.json
        ? printableJson(edge, 0)
        : colour(formatLine([time, ...cellsOf(edge)]), edge, hasColour);
      console.log(line);
    }
    for (const { id, cursor } of nodes) if (cursor !== undefined) cursors[id] = cursor;
    await delay(Math.max(FOLLOW.intervalMs, FOLLOW.msPerNode * nodes.length));
    answer = await request(client, query, { cursors }).catch((error) => {
      if (error instanceof CliError) return 'the agent does not answer: trying again';
      throw error;
    });
  }
}

export async function showSwarmFlows(client: AgentClient, flags: SwarmFlowsFlags): Promise<void> {
  const { hasColour } = describeTerminal();
  if (flags.follow) return follow(client, flags, hasColour);
  const answer = await fetchFlows(client, flags);
  if (flags.json) printJson(answer);
  else await printFlows(client, flags, answer, hasColour);
  assertComplete(describeMissingFlows(answer));
}

async function printFlows(
  client: AgentClient,
  flags: SwarmFlowsFlags,
  answer: SwarmFlows,
  hasColour: boolean,
): Promise<void> {
  console.log(formatSwarmFlows(answer, hasColour));
  const { length } = answer.nodes.filter(({ error }) => error === undefined);
  console.log(
    `\nFlows of the last ${formatAge(answer.toMs - coveredFromMs(answer))} on ${counted(length, 'node')}. 'shoal flows --open' lists the clients of this node's published ports.`,
  );
  for (const text of describeFlowScope(answer)) warn(text, 'limited_view');
  if (answer.total === 0 && answer.scope === 'swarm')
    await checkNames(client, flags).catch(() => {});
}
