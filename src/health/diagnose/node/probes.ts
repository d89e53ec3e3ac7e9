/** Sends and receives the probes of `shoal doctor`. They go only to addresses of the swarm's nodes. */
import { createSocket } from 'node:dgram';
import { isIPv4, isIPv6 } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { ownAddresses } from '../../../agent/host/interfaces.ts';
import type { SwarmParts, SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import type { NodeEntry } from '../../../control/index.ts';
import {
  decodeIp,
  decodeOverlayProbe,
  decodePortProbe,
  encodeOverlayProbe,
  encodePortProbe,
  OVERLAY_PROBE_FILTER,
  OVERLAY_PROBES,
  PORT_PROBE_FILTER,
  PROTOCOL_TCP,
  PROTOCOL_UDP,
  probeMss,
} from '../../../dataplane/inspect/index.ts';
import { openTcpSocketWithMss, RawSocket } from '../../../dataplane/io/index.ts';
import { ENCRYPTION_OVERHEAD_BYTES } from '../../../dataplane/wire/encrypted.ts';
import { sendsEncrypted } from '../../../model/encryption.ts';
import {
  type Arrivals,
  PROBE_COPIES,
  type ProbeAttempt,
  type ProbeRequest,
  type Probes,
} from '../index.ts';
import { connectFrom } from './connect.ts';
import { endpointsOn, localEndpoints } from './endpoints.ts';
import type { Keep } from './watches.ts';

const COPY_INTERVAL_MS = 30;
/** The pause between two targets keeps a large swarm from causing a burst. */
const TARGET_INTERVAL_MS = 10;
/** The last probes get this much time to arrive. */
const TRANSIT_MS = 500;
/** A frozen data process must not hold up the other probes. */
const GSO_CHECK_MS_MAX = 4000;
const HEADERS_BYTES = 128;

const ingressOf = (swarm: SwarmView<'attachments'>) =>
  localEndpoints(swarm).find(({ assigned }) => assigned?.purpose === 'ingress');
const openOverlay = (link: string) =>
  RawSocket.onLink({ link, header: 'virtio', filter: OVERLAY_PROBE_FILTER });
const distinct = <Item>(items: (Item | undefined)[]) =>
  new Map(items.map((item) => [JSON.stringify(item), item]))
    .values()
    .filter((item) => item !== undefined)
    .toArray();

export function watchProbes(
  swarm: SwarmView<'attachments'>,
  run: number,
  keep: Keep,
): () => Arrivals {
  const own = ownAddresses();
  const wire = keep(RawSocket.onLink({ header: 'ip', filter: PORT_PROBE_FILTER }));
  const admitted = [...new Set(own.map((address) => isIPv6(address)))].flatMap((isIpv6) =>
    [PROTOCOL_TCP, PROTOCOL_UDP].map((protocol) => ({
      isIpv6,
      protocol,
      socket: keep(RawSocket.behindFirewall(isIpv6, protocol, PORT_PROBE_FILTER)),
    })),
  );
  const ingress = ingressOf(swarm);
  const overlay = ingress && keep(openOverlay(ingress.saved.ifname));
  const probeIn = (packet: Buffer) => {
    const ip = decodeIp(packet);
    // A node may be a router or bridge for others.
    return ip && own.includes(ip.destination)
      ? decodePortProbe(ip.protocol, ip.payload, run)
      : undefined;
  };
  return () => {
    const arrived = wire.drain(HEADERS_BYTES).filter(({ isOutgoing }) => !isOutgoing);
    const delivered = admitted.flatMap(({ isIpv6, protocol, socket }) =>
      socket
        .drain(HEADERS_BYTES)
        .map(({ bytes }) => (isIpv6 ? decodePortProbe(protocol, bytes, run) : probeIn(bytes))),
    );
    return {
      beforeFirewall: distinct(arrived.map(({ bytes }) => probeIn(bytes))),
      behindFirewall: distinct(delivered),
      overlay: overlay
        ?.drain()
        .flatMap(({ bytes, isOutgoing }) =>
          isOutgoing ? [] : (decodeOverlayProbe(bytes, run) ?? []),
        ),
    };
  };
}

export async function sendProbes(swarm: SwarmParts, request: ProbeRequest): Promise<Probes> {
  using overlay = overlayProber(swarm, request);
  // The ingress network may be plain, and then says nothing about the GSO batches of encrypted networks and envelopes.
  // The overlay probes wait for this check, so that they see the path after a fallback.
  const peers = request.targets.map(({ node }) => node);
  const gsoOff = new Set<string>();
  const check = swarm.data.call('checkGso', peers).then(
    (found) => {
      for (const peer of found) gsoOff.add(peer);
    },
    // A data process that is down has a problem of its own.
    () => {},
  );
  const checked = waitAtMost(GSO_CHECK_MS_MAX, check);
  const sent = request.targets.map(async ({ node: id, published }, index) => {
    const node = swarm.assignments.nodes.find((one) => one.id === id);
    if (node === undefined) return [];
    await delay(index * TARGET_INTERVAL_MS);
    const [overlayBytes, ...attempts] = await Promise.all([
      checked.then(() => delay(index * TARGET_INTERVAL_MS)).then(() => overlay?.send(id)),
      ...portsOf(swarm, node, published).map((port) => attempt(port, request)),
    ]);
    await delay(TRANSIT_MS);
    return { node: id, attempts, overlayBytes, isGsoOff: gsoOff.has(id) };
  });
  return (await Promise.all(sent)).flat();
}

type Port = Omit<ProbeAttempt, 'result'> & { readonly address: string };

function portsOf(
  { assignments, identity }: SwarmView<'identity'>,
  node: NodeEntry,
  published: readonly number[],
): Port[] {
  const { dataPathPort, managers } = assignments.cluster;
  const gossip = { use: 'gossip', address: node.gossipAddress, port: node.gossipPort } as const;
  const ports = published.map(
    (port): Port => ({ ...gossip, use: 'published', protocol: 'tcp', port }),
  );
  if (node.id === identity.nodeId) {
    if (ownAddresses().includes(gossip.address)) return ports;
    // The node advertises its NAT's address, and many NATs do not hairpin.
    return ports.map((port) => ({ ...port, address: '127.0.0.1' }));
  }
  ports.push(
    { use: 'data', protocol: 'udp', address: node.dataPathAddress, port: dataPathPort },
    { ...gossip, protocol: 'udp' },
    { ...gossip, protocol: 'tcp' },
  );
  const control = managers.find(({ address }) => address === node.gossipAddress);
  if (control && node.role === 'manager')
    ports.push({ use: 'control', protocol: 'tcp', ...control });
  // A node that is still joining has no addresses yet.
  return ports.filter(({ address, port }) => port > 0 && (isIPv4(address) || isIPv6(address)));
}

async function attempt(
  { address, ...target }: Port,
  { run, sender }: ProbeRequest,
): Promise<ProbeAttempt> {
  const { port, protocol } = target;
  if (protocol === 'udp')
    return { ...target, result: await sendDatagrams(address, port, encodePortProbe(run, sender)) };
  const fd = openTcpSocketWithMss(address, probeMss(sender));
  const { socket, result } = await connectFrom(fd, { host: address, port });
  socket.destroy();
  return { ...target, result };
}

async function sendDatagrams(address: string, port: number, payload: Buffer): Promise<string> {
  const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4');
  let result = 'ok';
  const record = (error: NodeJS.ErrnoException | null) => {
    result = error?.code ?? result;
  };
  socket.on('error', record);
  await repeat(() => socket.send(payload, port, address, record));
  socket.close();
  return result;
}

async function repeat(send: () => void): Promise<void> {
  for (let copy = 0; copy < PROBE_COPIES; copy++) {
    send();
    await delay(COPY_INTERVAL_MS);
  }
}

/** Uses the ingress network, on which every host has an interface. */
function overlayProber(swarm: SwarmParts, { run, sender }: ProbeRequest) {
  const ingress = ingressOf(swarm);
  if (ingress === undefined) return undefined;
  const hosts = new Map<string, { mac: string; address: string }>();
  for (const { node, service, mac, addresses } of endpointsOn(swarm, ingress.saved.networkId)) {
    const address = addresses.find(isIPv4);
    if (service === undefined && address !== undefined) hosts.set(node, { mac, address });
  }
  const from = hosts.get(swarm.identity.nodeId);
  const paths = swarm.paths.list();
  const network = swarm.assignments.networks.find(({ id }) => id === ingress.saved.networkId);
  // A path's inner MTU is that of plain networks.
  const overheadBytes = network && sendsEncrypted(network) ? ENCRYPTION_OVERHEAD_BYTES : 0;
  const socket = openOverlay(ingress.saved.ifname);
  return {
    [Symbol.dispose]: () => socket.close(),
    /** @returns The size of the full packets, if all were sent. */
    async send(nodeId: string): Promise<number | undefined> {
      const to = hosts.get(nodeId);
      if (from === undefined || to === undefined || to === from) return undefined;
      const pathBytes = paths.find(({ node }) => node === nodeId)?.innerMtuBytes;
      const mtuBytes = Math.min(ingress.mtuBytes, (pathBytes ?? Infinity) - overheadBytes);
      const frames = OVERLAY_PROBES.map((kind) =>
        encodeOverlayProbe({ run, sender, kind, from, to, mtuBytes }),
      );
      let isSent = true;
      await repeat(() => {
        isSent &&= frames.every((frame) => socket.send(frame));
      });
      return isSent ? mtuBytes : undefined;
    },
  };
}
