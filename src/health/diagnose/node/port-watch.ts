/** Watches what becomes of the probes of `shoal doctor` inside this node: in its firewall, and behind its proxy. */
import { setTimeout as delay } from 'node:timers/promises';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { INGRESS_IFNAME } from '../../../dataplane/host/index.ts';
import { decodeIp, PORT_PROBE_MATCH, PROTOCOL_TCP } from '../../../dataplane/inspect/index.ts';
import {
  findLink,
  openTcpClientInNetns,
  type TracedDrop,
  traceDrops,
  withNetlink,
} from '../../../dataplane/io/index.ts';
import { type Arrivals, type Blocker, DROPS_MAX, type Traffic } from '../index.ts';
import { CONNECT_MS_MAX, connectFrom } from './connect.ts';
import { findUntraced, identifyBlocker, isOwnDrop } from './firewall.ts';

const POLL_MS = 100;
const PORTS_BYTES = 4;
const HANDSHAKE = 'tcp flags & syn == syn';

/** @param address The node's own. @param published The TCP ports that are open there. */
export async function watchPorts(
  swarm: SwarmView<'data'>,
  address: string,
  published: readonly number[],
) {
  const before = await countFlows(swarm);
  const ingress = await withNetlink(undefined, (netlink) => findLink(netlink, INGRESS_IFNAME));
  const drops = new Map<string, { traffic: Traffic; drop: TracedDrop }>();
  const taken = new Set<number>();
  const matches = {
    prerouting: [PORT_PROBE_MATCH, `iifname "${INGRESS_IFNAME}" ${HANDSHAKE}`],
    output: [PORT_PROBE_MATCH, `oifname "${INGRESS_IFNAME}" ${HANDSHAKE}`],
  };
  const stop = await traceDrops(matches, (drop) => {
    const traffic = trafficOf(drop, ingress?.index ?? -1);
    if (isOwnDrop(drop)) {
      if (traffic?.kind === 'in') taken.add(traffic.port);
    } else if (traffic !== undefined && drops.size < DROPS_MAX)
      drops.set(JSON.stringify(traffic), { traffic, drop });
  });
  return {
    close: async () => stop?.(),
    async read(): Promise<Pick<Arrivals, 'drops' | 'offloaded' | 'untraced' | 'unserved'>> {
      const unserved = await findUnserved(swarm, address, published, before);
      const blockers = new Map<string, Promise<Blocker>>();
      const named = [...drops.values()].map(async ({ traffic, drop }) => {
        const key = [drop.family, drop.table, drop.chain, drop.isPolicy].join(' ');
        return {
          traffic,
          blocker: await blockers.getOrInsertComputed(key, () => identifyBlocker(drop)),
        };
      });
      const untraced = await findUntraced(address, stop !== undefined);
      const offloaded = published.filter((port) => taken.has(port));
      return { drops: await Promise.all(named), offloaded, untraced, unserved };
    },
  };
}

function trafficOf(drop: TracedDrop, ingressLink: number): Traffic | undefined {
  const { headers, inputLink, outputLink } = drop;
  if (outputLink === ingressLink) return { kind: 'to_tasks' };
  if (inputLink === ingressLink) return { kind: 'from_tasks' };
  const ip = decodeIp(headers);
  const port = ip && ip.payload.length >= PORTS_BYTES ? ip.payload.readUInt16BE(2) : 0;
  if (port === 0 || (inputLink !== undefined && outputLink !== undefined)) return undefined;
  const protocol = ip?.protocol === PROTOCOL_TCP ? 'tcp' : 'udp';
  return { kind: inputLink === undefined ? 'out' : 'in', protocol, port };
}

type FlowCounts = ReadonlyMap<number, { accepted: number; settled: number }>;

/** Counts by TCP port the connections that the proxy has accepted, and those that a task has accepted or a label refused. */
async function countFlows({ data }: SwarmView<'data'>): Promise<FlowCounts> {
  await data.refresh();
  const counts = new Map<number, { accepted: number; settled: number }>();
  for (const port of data.stats().flatMap(({ ingress }) => ingress.ports)) {
    const number = Number(/^tcp\/(\d+)/.exec(port.key)?.[1]);
    const sum = counts.getOrInsertComputed(number, () => ({ accepted: 0, settled: 0 }));
    sum.accepted += port.accepted;
    sum.settled += Object.values(port.refusals).reduce((a, b) => a + b, port.connects);
  }
  return counts;
}

/**
 * Returns the ports whose proxy has accepted connections since `before`, and has passed none to a task. A client on the
 * kernel path shakes hands with the task itself. The node connects to such ports too, because some clients need the proxy.
 */
async function findUnserved(
  swarm: SwarmView<'data'>,
  host: string,
  ports: readonly number[],
  before: FlowCounts,
): Promise<number[]> {
  if (ports.length === 0) return [];
  let now = await countFlows(swarm);
  const hasGrown = (port: number, counter: 'accepted' | 'settled') =>
    (now.get(port)?.[counter] ?? 0) > (before.get(port)?.[counter] ?? 0);
  const unused = ports.filter((port) => !hasGrown(port, 'accepted'));
  const attempts = unused.map(async (port) => {
    const fd = openTcpClientInNetns(undefined, host);
    (await connectFrom(fd, { host, port })).socket.destroy();
  });
  await Promise.all(attempts);
  for (let waitedMs = 0; ; waitedMs += POLL_MS) {
    await delay(POLL_MS);
    now = await countFlows(swarm);
    const unserved = ports.filter((one) => hasGrown(one, 'accepted') && !hasGrown(one, 'settled'));
    if (unserved.length === 0 || waitedMs >= CONNECT_MS_MAX) return unserved;
  }
}
