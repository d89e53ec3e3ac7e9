/**
 * Opens connections from the namespace of a task to the host's gateway and to another node, and watches how far they
 * get. The gateway need not answer, so a single node is examined too, and nothing is sent to the internet.
 */
import { randomInt } from 'node:crypto';
import { isIPv4 } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { currentIdentityOf } from '../../../../agent/host/namespaces.js';
import type { SwarmView } from '../../../../agent/swarm/swarm-view.js';
import { withoutPrefix } from '../../../../base/ip-address.js';
import { decodeIp, decodeSegment, flowFilter } from '../../../../dataplane/inspect/index.js';
import {
  findEgressLink,
  findRoute,
  inNetnsOrHere,
  listAddresses,
  openTcpSocketWithSequence,
  RawSocket,
  type TracedDrop,
  traceDrops,
  withNetlink,
} from '../../../../dataplane/io/index.js';
import type { DetectedProblem } from '../../../../model/problem-codes.js';
import { createProblem } from '../../../../model/problem-texts.js';
import { BUILT_IN_CHAINS, type EgressProbe, egressProblems } from '../index.js';
import { connectFrom } from './connect.js';
import { findUntraced, identifyBlocker, isOwnDrop } from './firewall.js';
import { defaultRoute } from './host-network.js';

/** A firewall that allows anything outwards allows this port. */
const GATEWAY_PORT = 443;
const TASKS_TRIED_MAX = 8;
const POLL_MS = 50;
/** How long an answer is awaited after the request has left. */
const ANSWER_MS_MAX = 500;
const HEADERS_BYTES = 128;
const BUFFER_BYTES = 1 << 16;

interface Target {
  readonly host: string;
  readonly port: number;
}

interface Client {
  readonly netns: string;
  /** The client has this address on the egress bridge. */
  readonly address: string;
}

export async function examineEgress(
  swarm: SwarmView<'egressTasks' | 'gossip' | 'identity'>,
): Promise<DetectedProblem[]> {
  const namespaces = swarm.egressTasks.namespaces().slice(0, TASKS_TRIED_MAX);
  if (namespaces.length === 0) return [];
  const targets = await findTargets(swarm);
  let unlinked = 0;
  for (const netns of namespaces)
    try {
      const address = await findEgressAddress(netns);
      if (address === undefined) unlinked++;
      else if (await usesBridge({ netns, address }, targets))
        return egressProblems(await probeAll({ netns, address }, targets));
    } catch (error) {
      // The task may have ended.
      if (currentIdentityOf(netns) !== undefined) throw error;
    }
  return unlinked === namespaces.length ? [createProblem('no_egress/no_link')] : [];
}

async function findTargets(swarm: SwarmView<'gossip' | 'identity'>): Promise<Target[]> {
  const { assignments, identity, gossip } = swarm;
  // Without a quorum the assignments call a node ready that is cut off.
  const alive = new Set(gossip.members().flatMap(({ id, state }) => (state === 'alive' ? id : [])));
  const gateway = (await defaultRoute())?.gateway;
  const peer = await withNetlink(undefined, async (netlink) =>
    assignments.nodes.find(
      ({ id, state, gossipAddress }) =>
        id !== identity.nodeId &&
        state === 'ready' &&
        alive.has(id) &&
        isIPv4(gossipAddress) &&
        findRoute(netlink, gossipAddress) !== undefined,
    ),
  );
  return [
    ...(gateway === undefined ? [] : [{ host: gateway, port: GATEWAY_PORT }]),
    ...(peer === undefined ? [] : [{ host: peer.gossipAddress, port: peer.gossipPort }]),
  ];
}

function findEgressAddress(netns: string): Promise<string | undefined> {
  return withNetlink(netns, async (netlink) => {
    const link = await findEgressLink(netlink);
    return link && (await listAddresses(netlink, link.index)).map(withoutPrefix).find(isIPv4);
  });
}

/** A task may have routes of its own, for example into a VPN. */
function usesBridge({ netns, address }: Client, targets: readonly Target[]): Promise<boolean> {
  return withNetlink(netns, async (netlink) =>
    targets.every(({ host }) => findRoute(netlink, host)?.source?.join('.') === address),
  );
}

async function probeAll(client: Client, targets: readonly Target[]): Promise<EgressProbe[]> {
  if (targets.length === 0) return [];
  const sequence = 2 * randomInt(1, 2 ** 31 - 1);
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
      const stage = await probe(client, target, sequence, () => drops.has(address));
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
  { netns, address }: Client,
  target: Target,
  sequence: number,
  isDropped: () => boolean,
): Promise<EgressProbe['stage']> {
  const filter = flowFilter(sequence);
  const links = RawSocket.onLink({ header: 'ip', filter, bufferBytes: BUFFER_BYTES });
  const giveUp = new AbortController();
  try {
    const fd = inNetnsOrHere(netns, () => openTcpSocketWithSequence(target.host, sequence));
    let result: string | undefined;
    void connectFrom(fd, target, giveUp.signal).then((connection) => {
      connection.socket.destroy();
      result = connection.result;
    });
    const seen = new Set<EgressProbe['stage']>();
    for (let waitedMs = 0, isOver = false; !isOver; ) {
      await delay(POLL_MS);
      for (const packet of links.drain(HEADERS_BYTES)) {
        const stage = stageOf(packet, sequence, address, target.host);
        if (stage !== undefined) seen.add(stage);
      }
      if (seen.has('left') && !seen.has('answered')) waitedMs += POLL_MS;
      isOver = result !== undefined || isDropped() || waitedMs >= ANSWER_MS_MAX;
    }
    // The host's own firewall may refuse the connection too, but then the request has not left.
    if (result === 'ok' || (result === 'ECONNREFUSED' && seen.has('left'))) return 'complete';
    const stages = ['answered', 'left', 'unmasqueraded', 'received'] as const;
    const isOut = seen.has('left') || seen.has('unmasqueraded');
    return stages.find((stage) => seen.has(stage) && (isOut || stage === 'received')) ?? 'sent';
  } finally {
    giveUp.abort();
    links.close();
  }
}

function stageOf(
  { bytes, isOutgoing }: { bytes: Buffer; isOutgoing: boolean },
  sequence: number,
  client: string,
  server: string,
): EgressProbe['stage'] | undefined {
  const segment = decodeSegment(bytes, sequence);
  if (segment?.server !== server) return undefined;
  if (segment.kind !== 'request') return isOutgoing ? undefined : 'answered';
  if (!isOutgoing) return 'received';
  return decodeIp(bytes)?.source === client ? 'unmasqueraded' : 'left';
}
