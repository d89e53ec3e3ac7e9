import { hostname } from 'node:os';
import { printable } from '../../base/printable.js';
import {
  arrivals,
  DOCTOR_NODES_MAX,
  type Examined,
  examination,
  failure,
  note,
  type PairFinding,
  pairFindings,
  probes,
  textAndRemedy,
  warning,
} from '../../diagnose/index.js';
import { type AgentClient, notFound } from '../client/agent-client.js';
import { CliError, EXIT_FAILURE, EXIT_OK, usage } from '../error.js';
import { clientOf } from '../flags.js';
import { compareNames, printJson } from '../output.js';
import {
  isManager,
  listNodes,
  newRun,
  onEach,
  perform,
  STEP_MS_MAX,
  type SwarmMember,
  selectNodes,
} from './nodes.js';

interface DoctorFlags {
  readonly nodes?: string;
  readonly local?: boolean;
  readonly strict?: boolean;
  readonly config?: string;
  readonly dataDir?: string;
  readonly json?: boolean;
  readonly socket?: string;
}

export interface DoctorReport {
  /** Nodes that were examined. */
  readonly nodes: number;
  /** Ordered pairs that were probed. */
  readonly paths: number;
  readonly findings: PairFinding[];
}

type Patient = SwarmMember & Examined;

const SEVERITIES = ['failure', 'warning', 'note'] as const;
/** Nodes that probe the published ports of another. Each probe is a connection to a task. */
const PUBLISHED_PROBERS = 2;

export async function doctor(flags: DoctorFlags): Promise<number> {
  const report = await examine(clientOf(flags, STEP_MS_MAX), flags);
  const rank = ({ severity }: PairFinding) => SEVERITIES.indexOf(severity);
  report.findings.sort((a, b) => rank(a) - rank(b) || compareNames(a.node, b.node));
  if (flags.json) printJson(report);
  else console.log(formatReport(report));
  const isBad = ({ severity }: PairFinding) =>
    severity === 'failure' || (severity === 'warning' && flags.strict);
  return report.findings.some(isBad) ? EXIT_FAILURE : EXIT_OK;
}

async function examine(client: AgentClient, flags: DoctorFlags): Promise<DoctorReport> {
  let all: SwarmMember[];
  try {
    all = await listNodes(client);
  } catch (error) {
    if (!(error instanceof CliError) || flags.nodes !== undefined) throw error;
    const findings = await examineAlone(client, flags, error);
    return {
      nodes: 1,
      paths: 0,
      findings: findings.map((finding) => ({ node: hostname(), ...finding })),
    };
  }
  const chosen = flags.local ? [] : selectNodes(all, flags.nodes);
  const mayAsk = isManager(all) && !flags.local;
  const nodes = all.filter((node) => chosen.includes(node) || (node.isSelf && !mayAsk));
  if (nodes.length > DOCTOR_NODES_MAX)
    throw usage(`at most ${DOCTOR_NODES_MAX} nodes are examined at once: choose some with --nodes`);
  const asked = nodes.filter(({ isSelf }) => isSelf || mayAsk);
  const report = await examineSwarm(client, nodes, asked);
  if (asked.length < nodes.length)
    report.findings.push({
      node: asked[0]?.hostname ?? '',
      ...note(
        'not_checked',
        'is a worker, and sees only its own side of the paths',
        "run 'shoal doctor' on a manager",
      ),
    });
  return report;
}

/** @param why The reason that no nodes are known. */
async function examineAlone(client: AgentClient, { config, dataDir }: DoctorFlags, why: CliError) {
  if (why.code !== 'CLI_UNREACHABLE')
    return (await perform(client, undefined, 'examine', { run: newRun() }, examination)).findings;
  const { examineWithoutAgent } = await import('../../agent/diagnose/host-checks.js');
  const findings = await examineWithoutAgent({ config, 'data-dir': dataDir });
  return [warning('agent_down', ...textAndRemedy(why.message)), ...findings];
}

async function examineSwarm(
  client: AgentClient,
  nodes: readonly Patient[],
  asked: readonly Patient[],
): Promise<DoctorReport> {
  const run = newRun();
  const findings: PairFinding[] = [];
  const unexamined = await onEach(asked, async (node) => {
    const answer = await perform(client, node, 'examine', { run }, examination);
    node.network = answer.network;
    for (const finding of answer.findings) findings.push({ node: node.hostname, ...finding });
  });
  const watching = asked.filter(({ network }) => network !== undefined);
  const unsent = await onEach(watching, async (node) => {
    const request = { run, sender: nodes.indexOf(node), targets: targetsOf(node, nodes, watching) };
    node.probes = await perform(client, node, 'probe', request, probes);
  });
  const unread = await onEach(watching, async (node) => {
    node.arrivals = await perform(client, node, 'arrivals', { run }, arrivals);
  });
  for (const [node, error] of new Map([...unread, ...unsent, ...unexamined]))
    findings.push({
      node: node.hostname,
      ...(notFound(error)
        ? warning('not_checked', 'runs an older version of shoal', 'upgrade it')
        : failure(
            'node_unreachable',
            `does not answer (${error.message})`,
            "run 'shoal doctor' on that host",
          )),
    });
  return {
    nodes: asked.length - unexamined.size,
    paths: (watching.length - unsent.size) * (nodes.length - 1),
    findings: [...findings, ...pairFindings(nodes)],
  };
}

/** Each node begins with its successors, and probes the published ports of the first few; its own if it is alone. */
function targetsOf(from: Patient, nodes: readonly Patient[], watching: readonly Patient[]) {
  const at = nodes.indexOf(from);
  const targets = [...nodes.slice(at + 1), ...nodes.slice(0, watching.length > 1 ? at : at + 1)];
  const near = targets.filter(({ network }) => network !== undefined).slice(0, PUBLISHED_PROBERS);
  return targets.map((to) => ({
    node: to.id,
    published: near.includes(to) ? to.network?.published.map(({ port }) => port) : [],
  }));
}

export function formatReport({ nodes, paths, findings }: DoctorReport): string {
  const counted = (count: number, noun: string) => `${count} ${noun}${count === 1 ? '' : 's'}`;
  const lines = findings.flatMap(({ severity, node, text, cause, from, to, remedy }) => [
    `${severity.toUpperCase().padEnd(8)} ${node}: ${text} [${cause}]`,
    ...Object.entries({ from: from?.join(', '), to: to?.join(', '), remedy }).flatMap(
      ([label, value]) => (value ? `         ${label}: ${value}` : []),
    ),
    '',
  ]);
  const totals = ['failure', 'warning'].map((kind) =>
    counted(findings.filter(({ severity }) => severity === kind).length, kind),
  );
  lines.push(
    `Examined ${counted(nodes, 'node')} and ${counted(paths, 'path')}: ${totals.join(', ')}.`,
  );
  return lines.map(printable).join('\n');
}
