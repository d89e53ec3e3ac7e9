/**
 * Opens connections from a task's namespace, or from a scratch one, watches how far they get, and compares that with the
 * host's own. The targets are the host's gateways, another node and the host's name servers. They need not answer.
 * The gateway of a route also repeats the routed connections that have failed recently.
 */
import { spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import type { AgentConfig } from '../../../agent/host/config.ts';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { defer } from '../../../base/defer.ts';
import { ScopedAbortController } from '../../../base/io/abort-with.ts';
import { withoutPrefix } from '../../../base/ip-address.ts';
import { currentIdentityOf } from '../../../data-process/namespaces.ts';
import { EGRESS_OWNER, hasNftables } from '../../../dataplane/host/index.ts';
import { decodeIp, decodeSegment, flowFilter } from '../../../dataplane/inspect/index.ts';
import {
  decodeAddress,
  findEgressLink,
  findRoute,
  inNetns,
  inNetnsOrHere,
  listAddresses,
  netnsPathOfPid,
  openTcpSocketWithSequence,
  RawSocket,
  type TracedDrop,
  traceDrops,
  withNetlink,
  withNewNetns,
} from '../../../dataplane/io/index.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { BUILT_IN_CHAINS, type EgressProbe, egressProblems, gatewayProblems } from '../index.ts';
import { CONNECT_MS_MAX, connectFrom } from './connect.ts';
import {
  type FamilyTargets,
  findRoutedTargets,
  findTargets,
  type Target,
} from './egress-targets.ts';
import { findUntraced, identifyBlocker, isOwnDrop } from './firewall.ts';

const TASKS_TRIED_MAX = 8;
const POLL_MS = 50;
/** How long an answer is awaited after the request has left. */
const ANSWER_MS_MAX = 500;
const HEADERS_BYTES = 128;
const BUFFER_BYTES = 1 << 16;

interface Client {
  /** `undefined` stands for the host. */
  readonly netns: string | undefined;
  /** The client has these addresses on the egress bridge. */
  readonly addresses: readonly string[];
}

const HOST: Client = { netns: undefined, addresses: [] };

type Swarm = SwarmView<'egressTasks' | 'gossip' | 'identity' | 'host' | 'data'>;

export async function examineEgress(
  swarm: Swarm,
  { outside }: Pick<AgentConfig, 'outside'>,
): Promise<DetectedProblem[]> {
  // The lack of nftables is a problem of its own.
  if (outside === 'none' || !(await hasNftables())) return [];
  const families = await findTargets(swarm);
  const probed = (await examineTasks(swarm, families)) ?? (await examineScratch(swarm, families));
  // The scratch namespace may have created the bridge after the caller read the list of problems.
  await swarm.data.refreshFacts();
  const routed = probed.length === 0 ? await examineRoutes(swarm) : [];
  const known = swarm.data.facts.hostProblems.filter(({ owner }) => owner === EGRESS_OWNER);
  return [...known.map(({ problem }) => problem), ...probed, ...routed];
}

/** Returns `undefined` if no task is suitable. */
async function examineTasks(swarm: Swarm, families: readonly FamilyTargets[]) {
  const namespaces = swarm.egressTasks.namespaces().slice(0, TASKS_TRIED_MAX);
  const targets = families.flatMap(({ near }) => near);
  let unlinked = 0;
  for (const netns of namespaces)
    try {
      const client = await readEgressClient(netns);
      if (client.addresses.length === 0) unlinked++;
      else if ((await throughBridge(client, targets)).length === targets.length)
        return await compare(client, families);
    } catch (error) {
      // The task may have ended.
      if (currentIdentityOf(netns) !== undefined) throw error;
    }
  return unlinked > 0 && unlinked === namespaces.length
    ? [createProblem('no_egress/no_link')]
    : undefined;
}

async function examineScratch(swarm: Swarm, families: readonly FamilyTargets[]) {
  if (families.length === 0) return [];
  return withScratchClient(swarm, (client) => compare(client, families));
}

async function examineRoutes(swarm: Swarm) {
  const targets = findRoutedTargets(swarm);
  if (targets.length === 0) return [];
  const probes = await withScratchClient(swarm, (client) => probeAll(client, targets));
  const ofHost = probes.some(({ blocker }) => blocker?.isGuess) ? await probeFromHost(targets) : [];
  return gatewayProblems(probes.map((one, i) => ({ ...one, hostStage: ofHost[i] })));
}

async function withScratchClient<Result>(swarm: Swarm, use: (client: Client) => Promise<Result>) {
  // The bridge knows a namespace by a process. This one ends with its input, so also if the agent is killed.
  const holder = await withNewNetns(async (path) => {
    const child = inNetns(path, () => spawn('cat', { stdio: ['pipe', 'ignore', 'ignore'] }));
    await once(child, 'spawn');
    return child;
  });
  using _holder = defer(() => holder.stdin.destroy());
  const netns = netnsPathOfPid(holder.pid ?? 0);
  await swarm.host.joinEgress(netns);
  return await use(await readEgressClient(netns));
}

function readEgressClient(netns: string): Promise<Client> {
  return withNetlink(netns, async (netlink) => {
    const link = await findEgressLink(netlink);
    const cidrs = link === undefined ? [] : await listAddresses(netlink, link.index);
    return { netns, addresses: cidrs.map(withoutPrefix).filter((one) => !one.startsWith('fe80:')) };
  });
}

/** A task may have no IPv6, or routes of its own, for example into a VPN. */
function throughBridge(
  { netns, addresses }: Client,
  targets: readonly Target[],
): Promise<Target[]> {
  return withNetlink(netns, async (netlink) =>
    targets.filter(({ host }) => {
      const { source, nextHop } = findRoute(netlink, host) ?? {};
      // A target inside the bridge's subnet is reported as an overlap.
      return (
        source &&
        nextHop &&
        addresses.includes(decodeAddress(source)) &&
        decodeAddress(nextHop) !== host
      );
    }),
  );
}

async function compare(client: Client, families: readonly FamilyTargets[]) {
  const problems = (await Promise.all(families.map((one) => compareFamily(client, one)))).flat();
  // One chain of the family `inet` can drop both.
  return problems.filter(({ remedy }, i) => i === 0 || remedy !== problems[0]?.remedy);
}

async function compareFamily(client: Client, { near, nameServers }: FamilyTargets) {
  const compared: EgressProbe[] = [];
  for (const candidates of [near, nameServers]) {
    const targets = await throughBridge(client, candidates);
    const first = await probeAll(client, targets);
    if (first.some(({ stage }) => stage === 'complete')) return [];
    const ofHost = await probeFromHost(targets);
    // A single lost packet must not count as a difference, so the second attempt waits for retransmissions.
    const isDoubtful = first.some(({ stage }, i) => stage === 'left' && ofHost[i] === 'complete');
    const probes = isDoubtful ? await probeAll(client, targets, CONNECT_MS_MAX) : first;
    compared.push(...probes.map((one, i) => ({ ...one, hostStage: ofHost[i] })));
  }
  return egressProblems(compared);
}

const newSequence = () => 2 * randomInt(1, 2 ** 31 - 1);

const probeFromHost = (targets: readonly Target[]) =>
  Promise.all(
    targets.map((target) => probe(HOST, target, newSequence(), () => false, ANSWER_MS_MAX)),
  );

async function probeAll(
  client: Client,
  targets: readonly Target[],
  answerMsMax = ANSWER_MS_MAX,
): Promise<EgressProbe[]> {
  if (targets.length === 0) return [];
  const sequence = newSequence();
  // The key is the address of the target.
  const drops = new Map<string, TracedDrop>();
  const prerouting = [`tcp sequence ${sequence}`, `tcp ackseq ${sequence + 1}`];
  const stop = await traceDrops({ prerouting, output: [] }, (drop) => {
    const server = decodeSegment(drop.headers, sequence)?.server;
    if (server !== undefined && !isOwnDrop(drop)) drops.set(server, drop);
  });
  try {
    const probes = targets.map(async (target): Promise<EgressProbe> => {
      const { host: address } = target;
      const stage = await probe(client, target, sequence, () => drops.has(address), answerMsMax);
      const drop = drops.get(address);
      if (drop !== undefined) return { address, stage, blocker: await identifyBlocker(drop) };
      const isLost = stage === 'received' || stage === 'answered';
      const guess = isLost ? await findUntraced(address, stop !== undefined) : undefined;
      return { address, stage, blocker: guess && { ...guess, chain: BUILT_IN_CHAINS.egress } };
    });
    return await Promise.all(probes);
  } finally {
    await stop?.();
  }
}

async function probe(
  { netns, addresses }: Client,
  target: Target,
  sequence: number,
  isDropped: () => boolean,
  answerMsMax: number,
): Promise<EgressProbe['stage']> {
  const filter = flowFilter(sequence);
  using links = RawSocket.onLink({ header: 'ip', filter, bufferBytes: BUFFER_BYTES });
  using giveUp = new ScopedAbortController();
  const fd = inNetnsOrHere(netns, () => openTcpSocketWithSequence(target.host, sequence));
  let result: string | undefined;
  void connectFrom(fd, target, giveUp.signal).then((connection) => {
    connection.socket.destroy();
    result = connection.result;
  });
  const seen = new Set<EgressProbe['stage']>();
  for (let waitedMs = 0, isOver = false; !isOver;) {
    await delay(POLL_MS);
    for (const packet of links.drain(HEADERS_BYTES)) {
      const stage = stageOf(packet, sequence, addresses, target.host);
      if (stage !== undefined) seen.add(stage);
    }
    if (seen.has('left') && !seen.has('answered')) waitedMs += POLL_MS;
    isOver = result !== undefined || isDropped() || waitedMs >= answerMsMax;
  }
  // The host's own firewall may refuse the connection too, but then the request has not left.
  if (result === 'ok' || (result === 'ECONNREFUSED' && seen.has('left'))) return 'complete';
  const stages = ['answered', 'left', 'unmasqueraded', 'received'] as const;
  const isOut = seen.has('left') || seen.has('unmasqueraded');
  return stages.find((stage) => seen.has(stage) && (isOut || stage === 'received')) ?? 'sent';
}

function stageOf(
  { bytes, isOutgoing }: { bytes: Buffer; isOutgoing: boolean },
  sequence: number,
  client: readonly string[],
  server: string,
): EgressProbe['stage'] | undefined {
  const segment = decodeSegment(bytes, sequence);
  if (segment?.server !== server) return undefined;
  if (segment.kind !== 'request') return isOutgoing ? undefined : 'answered';
  if (!isOutgoing) return 'received';
  return client.includes(decodeIp(bytes)?.source ?? '') ? 'unmasqueraded' : 'left';
}
