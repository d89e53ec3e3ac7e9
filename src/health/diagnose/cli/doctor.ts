import { randomInt } from 'node:crypto';
import { hostname } from 'node:os';
import { compareNames } from '../../../base/compare-names.ts';
import { errorCode, toError } from '../../../base/error.ts';
import { printable } from '../../../base/printable.ts';
import { parseAgentAddress } from '../../../cli/client/address.ts';
import { type AgentClient, isForbidden } from '../../../cli/client/agent-client.ts';
import { adviseOnUnreachable } from '../../../cli/client/unreachable.ts';
import { CliError, EXIT_FAILURE, EXIT_OK, usage } from '../../../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { printJson } from '../../../cli/output.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { spreadSample } from '../../../model/sample.ts';
import { counted, type Overview, type Problem, SEVERITIES } from '../../problems/index.ts';
import {
  arrivals,
  countLosses,
  DOCTOR_NODES_MAX,
  type DoctorEntry,
  type Examination,
  type Examined,
  examination,
  type ProbeLoss,
  pairFindings,
  probes,
  toDoctorForm,
} from '../index.ts';
import { describeErrors, isNodeUnreachable, joinFindings } from './doctor-findings.ts';
import {
  fetchNodes,
  isManager,
  newRun,
  onEach,
  perform,
  STEP_MS_MAX,
  type SwarmMember,
  selectProbedNodes,
} from './nodes.ts';

type DoctorFlags = SocketFlags<'local' | 'strict' | 'json', 'nodes' | 'config' | 'dataDir'>;

export interface DoctorReport {
  /** The list that `shoal status` shows. Each entry is also among the findings, or among their effects. */
  readonly problems?: readonly Problem[];
  readonly nodes: number;
  /** The swarm has this many nodes, of which only a sample was probed. */
  readonly sampledFrom?: number;
  /** Ordered pairs that were probed. */
  readonly paths: number;
  readonly findings: DoctorEntry[];
}

type DiagnosedNode = SwarmMember & Examined;

const EVIDENCE_LINES_MAX = 6;
/** Nodes that probe the published ports of another. Each probe is a connection to a task. */
const PUBLISHED_PROBERS = 2;

export async function doctor(flags: DoctorFlags): Promise<number> {
  const report = await examine(createAgentClient(flags, STEP_MS_MAX), flags);
  const rank = ({ severity }: DoctorEntry) => SEVERITIES.indexOf(severity);
  report.findings.sort((a, b) => rank(a) - rank(b));
  if (flags.json) printJson(report);
  else console.log(formatReport(report));
  const isBad = ({ severity }: DoctorEntry) =>
    severity === 'failure' || (severity === 'warning' && flags.strict);
  return report.findings.some(isBad) ? EXIT_FAILURE : EXIT_OK;
}

async function examine(client: AgentClient, flags: DoctorFlags): Promise<DoctorReport> {
  let all: SwarmMember[];
  try {
    all = await fetchNodes(client);
  } catch (error) {
    if (!(error instanceof CliError) || error.code === 'CLI_OUTDATED' || flags.nodes !== undefined)
      throw error;
    return examineAlone(client, flags, error);
  }
  const chosen = new Set(flags.local ? [] : selectProbedNodes(all, flags.nodes));
  const mayAsk = isManager(all) && !flags.local;
  const wanted = all.filter((node) => chosen.has(node) || (node.isSelf && !mayAsk));
  const isNamed = flags.local === true || flags.nodes !== undefined;
  if (isNamed && wanted.length > DOCTOR_NODES_MAX)
    throw usage(
      `at most ${DOCTOR_NODES_MAX} nodes can be examined at once: name fewer with --nodes`,
    );
  const read = () => readOverview(client, isNamed ? wanted : undefined);
  const overview = await read();
  const nodes = isNamed ? wanted : sampleNodes(wanted, overview.problems);
  const asked = nodes.filter(({ isSelf }) => isSelf || mayAsk);
  const known = overview.nodes;
  const away = new Set(known.filter(isNodeUnreachable).map(({ id }) => id));
  const listed = new Set(known.filter(({ answer }) => answer === 'full').map(({ id }) => id));
  const present = asked.filter(({ id }) => !away.has(id));
  const probed = await examineSwarm(client, nodes, present, listed);
  // These problems last until a connection or a large packet passes, which one of the probes may just have done.
  const mayBeOver = overview.problems.some(({ code }) =>
    ['published_port_unserved', 'port_failing', 'path_mtu', 'udp_segmentation_off'].includes(code),
  );
  // The nodes have just checked their uplinks.
  const isOutdated = mayBeOver || known.some(({ uplinks }) => uplinks);
  const report = withProblems(probed, isOutdated ? await read() : overview, countLosses(nodes));
  if (asked.length < nodes.length)
    report.findings.push({
      node: asked[0]?.hostname ?? '',
      ...toDoctorForm(createProblem('not_checked/worker')),
    });
  return nodes.length < wanted.length ? { ...report, sampledFrom: wanted.length } : report;
}

function readOverview(client: AgentClient, chosen?: readonly SwarmMember[]): Promise<Overview> {
  const only = chosen === undefined ? '' : `&nodes=${chosen.map(({ id }) => id).join()}`;
  return client.call('GET', `/shoal/v1/overview?thorough=true${only}`);
}

function withProblems(
  report: DoctorReport,
  overview: Overview,
  losses?: readonly ProbeLoss[],
): DoctorReport {
  const probed = report.findings.toSorted((a, b) => compareNames(a.node, b.node));
  const findings = joinFindings(overview, probed, losses);
  return { problems: overview.problems, ...report, findings };
}

/** @param why This is the reason that no nodes are known. */
async function examineAlone(client: AgentClient, flags: DoctorFlags, why: CliError) {
  const report = (node: string, findings: Examination['findings']): DoctorReport => ({
    nodes: 1,
    paths: 0,
    findings: findings.map((finding) => ({ node, ...finding })),
  });
  // Without an answer, only this machine could be examined.
  const agent = parseAgentAddress(client.socketPath, process.env);
  const socket = process.platform === 'linux' && agent.kind === 'unix' ? agent.path : undefined;
  if (socket === undefined && why.code !== 'CLI_REFUSED') throw why;
  if (socket === undefined || why.code !== 'CLI_UNREACHABLE') {
    const overview = await readOverview(client);
    const request = { run: newRun(), omitsNotices: true };
    const { findings } = await perform(client, undefined, 'examine', request, examination);
    return withProblems(report(overview.node, findings), overview);
  }
  // The agent may be healthy, and the error says how to reach it.
  if (errorCode(why.cause) === 'EACCES') throw why;
  const advice = await adviseOnUnreachable(socket, toError(why.cause));
  const down = toDoctorForm({ code: 'agent_down', ...advice });
  if (process.getuid?.() !== 0)
    return report(hostname(), [toDoctorForm(createProblem('not_checked/not_root')), down]);
  const { examineWithoutAgent } = await import('../node/host-checks.ts');
  const problems = await examineWithoutAgent({ config: flags.config, 'data-dir': flags.dataDir });
  return report(hostname(), [down, ...problems.map(toDoctorForm)]);
}

/** @param listed The list of problems has the notices of the nodes with these ids. */
async function examineSwarm(
  client: AgentClient,
  nodes: readonly DiagnosedNode[],
  asked: readonly DiagnosedNode[],
  listed: ReadonlySet<string>,
): Promise<DoctorReport> {
  const run = newRun();
  const findings: DoctorEntry[] = [];
  const unexamined = await onEach(asked, async (node) => {
    const request = { run, omitsNotices: listed.has(node.id) };
    const answer = await perform(client, node, 'examine', request, examination);
    node.network = answer.network;
    for (const finding of answer.findings) findings.push({ node: node.hostname, ...finding });
  });
  // If all nodes refuse, the cause is the caller's role.
  const refusals = unexamined.values().filter(isForbidden).toArray();
  if (refusals.length > 0 && refusals.length === asked.length) throw refusals[0];
  const watching = asked.filter(({ network }) => network !== undefined);
  const unsent = await onEach(watching, async (node) => {
    const request = { run, sender: nodes.indexOf(node), targets: targetsOf(node, nodes, watching) };
    node.probes = await perform(client, node, 'probe', request, probes);
  });
  const unread = await onEach(watching, async (node) => {
    node.arrivals = await perform(client, node, 'arrivals', { run }, arrivals);
  });
  findings.push(...describeErrors(new Map([...unread, ...unsent, ...unexamined]), nodes));
  return {
    nodes: asked.length - unexamined.size,
    paths: (watching.length - unsent.size) * (nodes.length - 1),
    findings: [...findings, ...pairFindings(nodes)],
  };
}

/** Each node begins with its successors, and probes the published ports of the first few; its own if it is alone. */
function targetsOf(
  from: DiagnosedNode,
  nodes: readonly DiagnosedNode[],
  watching: readonly DiagnosedNode[],
) {
  const at = nodes.indexOf(from);
  const targets = [...nodes.slice(at + 1), ...nodes.slice(0, watching.length > 1 ? at : at + 1)];
  const near = targets.filter(({ network }) => network !== undefined).slice(0, PUBLISHED_PROBERS);
  return targets.map((to) => ({
    node: to.id,
    published: near.includes(to) ? to.network?.published.map(({ port }) => port) : [],
  }));
}

export function formatReport({ nodes, sampledFrom, paths, findings }: DoctorReport): string {
  const lines = findings.flatMap((finding) => {
    const { severity, node, namesObject, text, cause, from, to, evidence = [], remedy } = finding;
    const more = evidence.length - EVIDENCE_LINES_MAX;
    const details = [
      from?.length ? `from: ${from.join(', ')}` : [],
      to?.length ? `to: ${to.join(', ')}` : [],
      evidence.slice(0, EVIDENCE_LINES_MAX).map((line) => `- ${line}`),
      more > 0 ? `- --json has ${more} more` : [],
      remedy ? `remedy: ${remedy}` : [],
    ];
    return [
      `${severity.toUpperCase().padEnd(8)} ${namesObject ? '' : `${node}: `}${text} [${cause}]`,
      ...details.flat().map((line) => `         ${line}`),
      '',
    ];
  });
  const totals = ['failure', 'warning'].map((kind) =>
    counted(findings.filter(({ severity }) => severity === kind).length, kind),
  );
  lines.push(
    `Examined ${counted(nodes, 'node')} and ${counted(paths, 'path')}: ${totals.join(', ')}.`,
  );
  if (sampledFrom !== undefined)
    lines.push(
      `This is a sample of the ${sampledFrom} nodes: run it again for others, or name some with --nodes.`,
    );
  return lines.map(printable).join('\n');
}

/** The probes grow with the square of the nodes: this many send 70 MB. */
const SAMPLED = 32;

/** In a large swarm it takes this node, the managers, some nodes that have problems, and others that differ in each run. */
export function sampleNodes(
  nodes: SwarmMember[],
  problems: readonly Pick<Problem, 'nodes'>[],
): SwarmMember[] {
  if (nodes.length <= SAMPLED) return nodes;
  const up = nodes.filter(({ state, isSelf }) => state === 'ready' || isSelf);
  const named = new Set(problems.flatMap((problem) => problem.nodes));
  const sample = new Set([
    ...up.filter(({ isSelf, role }) => isSelf || role === 'manager'),
    ...spreadSample(
      up.filter(({ hostname }) => named.has(hostname)),
      SAMPLED / 2,
    ),
  ]);
  const others = up.filter((node) => !sample.has(node) && !node.isMetered);
  for (const node of spreadSample(others, SAMPLED - sample.size, randomInt(nodes.length)))
    sample.add(node);
  return nodes.filter((node) => sample.has(node));
}
