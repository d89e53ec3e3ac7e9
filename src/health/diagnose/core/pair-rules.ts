import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { createLimitProblem } from '../../problems/core/host-limits.ts';
import {
  type Arrivals,
  type DoctorEntry,
  type Examination,
  PROBE_COPIES,
  type ProbeAttempt,
  type Probes,
  type Traffic,
  toDoctorForm,
} from '../wire/doctor.ts';
import { allowRemedy, BUILT_IN_CHAINS, describeBlocker } from './firewall-rules.ts';

/** A node with the answers that it gave. Its position in the list is its number as a sender. */
export interface Examined {
  readonly id: string;
  readonly hostname: string;
  network?: Examination['network'];
  probes?: Probes | undefined;
  arrivals?: Arrivals | undefined;
}

interface Pair {
  readonly from: Examined;
  readonly to: Examined;
  readonly sender: number;
  readonly sent: Probes[number];
}

/** A problem of one end of a pair, with the published ports that it is about. */
type Attribution = readonly ['from' | 'to', DetectedProblem, DoctorEntry['published']?];

const VXLAN_PORT = 4789;
const USES = { data: 'overlay', gossip: 'gossip', control: 'control' } as const;

/** Compares what each node sent with what the others received. */
export function pairFindings(nodes: readonly Examined[]): DoctorEntry[] {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const merged = new Map<string, DoctorEntry>();
  for (const [sender, from] of nodes.entries())
    for (const sent of from.probes ?? []) {
      const to = byId.get(sent.node);
      if (to === undefined) continue;
      const pair = { from, to, sender, sent };
      for (const [end, problem, published] of evaluate(pair)) {
        const other = end === 'from' ? 'to' : 'from';
        const entry = merged.getOrInsertComputed(`${pair[end].id} ${problem.text}`, () => ({
          ...toEntry(pair[end], problem, published),
          [other]: [],
        }));
        entry[other]?.push(pair[other].hostname);
      }
    }
  return [...merged.values(), ...nodes.flatMap(diagnoseProxy)];
}

/** The probes of one direction between two nodes. */
export interface ProbeLoss {
  readonly from: string;
  readonly to: string;
  readonly lost: number;
  readonly sent: number;
}

/** A segmented probe arrives as any number of frames. */
const COUNTED_KINDS = ['small', 'full', 'offloaded'];

/** Counts the overlay probes that were lost in each direction that both ends have observed. */
export function countLosses(nodes: readonly Examined[]): ProbeLoss[] {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const sent = COUNTED_KINDS.length * PROBE_COPIES;
  return nodes.flatMap((from, sender) =>
    (from.probes ?? []).flatMap(({ node, overlayBytes }) => {
      const to = byId.get(node);
      if (to?.arrivals?.overlay === undefined || overlayBytes === undefined) return [];
      const { length } = to.arrivals.overlay.filter(
        (frame) => frame.sender === sender && frame.isIntact && COUNTED_KINDS.includes(frame.kind),
      );
      return { from: from.hostname, to: to.hostname, lost: Math.max(0, sent - length), sent };
    }),
  );
}

const toEntry = (
  { hostname }: Examined,
  problem: DetectedProblem,
  published: DoctorEntry['published'],
): DoctorEntry => ({ node: hostname, ...toDoctorForm(problem), ...(published && { published }) });

/** Returns where a node's firewall has dropped the traffic, and the remedy. @param mayGuess Nothing else explains the loss. */
function findDrop({ arrivals }: Examined, traffic: Traffic, mayGuess = false) {
  const key = (one: Traffic) =>
    'port' in one ? `${one.kind} ${one.port}/${one.protocol}` : one.kind;
  const guess = mayGuess ? arrivals?.untraced : undefined;
  const blocker =
    arrivals?.drops?.find((drop) => key(drop.traffic) === key(traffic))?.blocker ??
    (guess && { ...guess, chain: BUILT_IN_CHAINS[traffic.kind] });
  return blocker && { place: describeBlocker(blocker), remedy: allowRemedy(blocker, traffic) };
}

/** A client completes its handshake with the proxy before the proxy connects to a task. */
function diagnoseProxy(node: Examined): DoctorEntry[] {
  const unserved = new Set(node.arrivals?.unserved);
  const ports = node.network?.published.filter(({ port }) => unserved.has(port)) ?? [];
  if (ports.length === 0) return [];
  // A guess needs more evidence: rules for the link would stop all ports.
  const drop =
    findDrop(node, { kind: 'from_tasks' }) ??
    findDrop(node, { kind: 'to_tasks' }, ports.length === node.network?.published.length);
  if (drop !== undefined)
    return [toEntry(node, createProblem('published_port_unserved/traced', { ports, drop }), ports)];
  // Without a common cause, each port may have its own.
  return ports.map((one) =>
    toEntry(node, createProblem('published_port_unserved/unknown', one), [one]),
  );
}

const pathOf = (from: Examined, to: Examined) =>
  from.network?.paths.find(({ node }) => node === to.id);

function evaluate(pair: Pair): Attribution[] {
  if (isBehindNat(pair)) return [['to', createProblem('nat')], ...diagnoseOverlay(pair, false)];
  const { attempts } = pair.sent;
  const ports = attempts.map((attempt) => diagnosePort(pair, attempt));
  const isDataBlocked = attempts.some(
    ({ use }, index) => use === 'data' && ports[index] !== undefined,
  );
  return [...ports.filter((blame) => blame !== undefined), ...diagnoseOverlay(pair, isDataBlocked)];
}

/** A path knows that it crosses a NAT, but not at which end: that is the one which no probe reaches. */
function isBehindNat({ from, to, sender, sent }: Pair): boolean {
  if (pathOf(from, to)?.cause !== 'nat' && pathOf(to, from)?.cause !== 'nat') return false;
  if (to.arrivals !== undefined)
    return !to.arrivals.beforeFirewall.some((probe) => probe.sender === sender);
  return !hasConnected(sent);
}

const hasConnected = ({ attempts }: Pair['sent']) =>
  attempts.some(({ protocol, result }) => protocol === 'tcp' && result === 'ok');

function diagnosePort(
  { from, to, sender }: Pair,
  { use, protocol, port, result }: ProbeAttempt,
): Attribution | undefined {
  const isIn = (probes: Arrivals['beforeFirewall'] = []) =>
    probes.some(
      (probe) => probe.sender === sender && probe.protocol === protocol && probe.port === port,
    );
  const incoming = { kind: 'in', protocol, port } as const;
  // The list does not name senders, and the firewall may have admitted only another one.
  const isOffloaded =
    use === 'published' &&
    to.arrivals?.offloaded?.includes(port) &&
    isIn(to.arrivals.beforeFirewall) &&
    findDrop(to, incoming) === undefined;
  const isAdmitted = isIn(to.arrivals?.behindFirewall) || isOffloaded;
  if (protocol === 'tcp' ? result === 'ok' : isAdmitted) return undefined;
  const key = `${port}/${protocol}`;
  const published = to.network?.published.filter((one) => one.port === port) ?? [];
  const service = published[0]?.service ?? '';
  const what = `${key} (${use === 'published' ? `published by ${service}` : USES[use]})`;
  const probed = { key, what, service, port, errno: result };
  const blame = (end: Attribution[0], problem: DetectedProblem): Attribution =>
    // A published port may be meant for clients only, so its code is a warning.
    use === 'published'
      ? [end, { ...problem, code: 'published_port_blocked' }, published]
      : [end, problem];

  const hasArrived = isAdmitted || isIn(to.arrivals?.beforeFirewall);
  const outgoing = hasArrived
    ? undefined
    : findDrop(from, { kind: 'out', protocol, port }, result === 'EPERM');
  if (outgoing !== undefined && use === 'published')
    return ['from', createProblem('not_checked/outgoing', { what, drop: outgoing })];
  if (outgoing !== undefined || result === 'EPERM')
    return blame('from', createProblem('port_blocked/outgoing', { ...probed, drop: outgoing }));
  if (result === 'ENETUNREACH')
    return blame('from', createProblem('port_blocked/no_route', probed));
  if (to.arrivals === undefined)
    return protocol === 'udp'
      ? undefined
      : blame('to', createProblem('port_blocked/unwatched', probed));
  if (isAdmitted) {
    const how = use === 'published' ? 'failing' : result === 'ECONNREFUSED' ? 'refused' : 'replies';
    return blame('to', createProblem(`port_blocked/${how}`, probed));
  }
  if (hasArrived) {
    const drop = findDrop(to, incoming, true);
    const isForNodes = use !== 'published';
    return blame('to', createProblem('port_blocked/incoming', { ...probed, drop, isForNodes }));
  }
  const isOnlyLoss = to.arrivals.beforeFirewall.some((probe) => probe.sender === sender);
  const hasVmware = from.network?.isVmware || to.network?.isVmware;
  if (use === 'data' && port === VXLAN_PORT && isOnlyLoss && hasVmware)
    return ['to', createProblem('vmware_nsx', probed)];
  return blame('to', createProblem('port_blocked/lost', probed));
}

/** @param isExplained The data port is blocked, and reported as such. */
function diagnoseOverlay({ from, to, sender, sent }: Pair, isExplained: boolean): Attribution[] {
  const path = pathOf(from, to);
  const link = from.network?.link ?? '';
  const problems: DetectedProblem[] = [];
  if (path?.cause === 'small_mtu')
    problems.push(createProblem('path_mtu/adapted', { link, mtuBytes: path.mtuBytes }));
  if (sent.isGsoOff) problems.push(createLimitProblem('udp_segmentation_off', { link }));
  const frames = to.arrivals?.overlay?.filter((frame) => frame.sender === sender);
  if (frames === undefined || sent.overlayBytes === undefined) {
    if (path?.cause === 'port_blocked' && hasConnected(sent) && !isExplained)
      problems.push(createProblem('port_blocked/path', path));
  } else if (frames.length > 0) problems.push(...diagnoseFrames(frames, sent.overlayBytes, link));
  else if (!isExplained) problems.push(createProblem('overlay_broken'));
  return problems.map((problem) => ['from', problem]);
}

function diagnoseFrames(frames: NonNullable<Arrivals['overlay']>, fullBytes: number, link: string) {
  const intact = (kind: string) =>
    frames.filter((frame) => frame.kind === kind && frame.isIntact).length;
  /** Random loss does not take all of one kind and spare most of another. */
  const failsBeside = (kind: string, control: string) =>
    intact(kind) === 0 && intact(control) > PROBE_COPIES / 2;
  if (failsBeside('offloaded', 'small')) return [createProblem('checksum_offload', { link })];
  if (failsBeside('full', 'small')) return [createProblem('path_mtu/lost', { link, fullBytes })];
  if (failsBeside('segmented', 'full')) return [createProblem('segmentation_offload', { link })];
  return intact('small') + intact('full') > PROBE_COPIES
    ? []
    : [createProblem('packet_loss/probes')];
}
