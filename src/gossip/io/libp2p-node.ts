import { createHash } from 'node:crypto';
import { isIP, type Server, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Message } from '@libp2p/gossipsub';
import type { MultiaddrConnection, PeerId, PrivateKey, Upgrader } from '@libp2p/interface';
import type { Multiaddr } from '@multiformats/multiaddr';
import { AcceptGuard } from '../../base/io/accept-guard.ts';
import { dialPeer } from '../../base/io/dial-peer.ts';
import { rawPublicKeyOf } from '../../base/io/ed25519.ts';
import { watchPeerSocket } from '../../base/io/peer-sockets.ts';
import { portHolder } from '../../base/io/port-holder.ts';
import { loadTcpCalls } from '../../base/io/tcp-calls.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import { connectGossipsub, IN_PLACE_OF_IDENTIFY } from './gossipsub-peers.ts';
import {
  disablePeerStore,
  gatherWrites,
  guardedYamux,
  NO_LOGS,
  socketOf,
  withSocketHooks,
} from './libp2p-workarounds.ts';
import { CLIENT_TUNNEL } from './tunnel.ts';

/** Only a member of a swarm needs libp2p, so it is loaded on demand. */
const modules = () => import('./libp2p-modules.ts');

/** The limit covers both directions. Records use up to 80 connections, and a hub has one with each member. */
const CONNECTIONS_MAX = 4_096;
/** Accepted connections whose peer has not been admitted yet. */
const HANDSHAKES_MAX = { total: 256, perAddress: 128 };
/** The handshake takes four round trips, possibly over two slow links. */
export const HANDSHAKE_MS_MAX = 15_000;
/** This only frees a stream that no one waits for any more: the cores have their own timeouts, which allow for pauses. */
export const STREAM_OPEN_MS_MAX = 60_000;
/** yamux needs its first ping to size windows. TCP keepalive replaces the others. */
const YAMUX_PING_INTERVAL_MS = 86_400_000;
/** All tunnels that have waited for a dial open at once, and may arrive before libp2p listens. yamux allows ten. */
const EARLY_STREAMS_MAX = 512;
/** Each protocol has its own limit. This one leaves the others yamux's default, however many tunnels clients hold. */
const STREAMS_MAX = CLIENT_TUNNEL.perMemberMax + 1_000;
const MESSAGE_BYTES_MAX = 1 << 20;
const MESSAGE_ID_BYTES = 16;

export interface Libp2pConfig {
  /** 32-byte Ed25519 seed. */
  readonly seed: Uint8Array;
  readonly bindAddress: string;
  readonly port: number;
  /** Whether an authenticated peer may connect. */
  readonly admits: (peer: PeerId) => boolean;
  /** Called with an authenticated peer before its incoming connection is listed. */
  readonly onInbound?: (peer: PeerId, incoming: MultiaddrConnection) => void;
}

/** @param seed 32-byte Ed25519 seed. */
export async function libp2pPeerId(seed: Uint8Array): Promise<string> {
  const { peerIdFromPrivateKey } = await modules();
  return peerIdFromPrivateKey(await keyOf(seed)).toString();
}

/** `/ip4/192.0.2.1/tcp/7946/p2p/12D3...`. Noise verifies the peer id in the last part. */
export async function dialAddress(address: string, port: number, peer: string): Promise<Multiaddr> {
  const { multiaddr } = await modules();
  return multiaddr(`${hostPart(address)}/tcp/${port}/p2p/${peer}`);
}

export type Libp2pNode = Awaited<ReturnType<typeof createLibp2pNode>>;

/** Creates a node that does not listen until `startNode`, so that handlers can be added first. */
export async function createLibp2pNode({
  seed,
  bindAddress,
  port,
  admits,
  onInbound,
}: Libp2pConfig) {
  const m = await modules();
  const listen = [`${hostPart(bindAddress)}/tcp/${port}`];
  // libp2p binds IPv6 sockets to IPv6 only.
  if (bindAddress === '::') listen.push(`/ip4/0.0.0.0/tcp/${port}`);
  const { limitSegments } = await loadTcpCalls();
  const handshakes = new AcceptGuard(HANDSHAKES_MAX);
  const onListening = (server: Server) => {
    limitSegments(server);
    server.on('connection', (socket) => handshakes.admit(socket));
  };
  const node = await m.createLibp2p({
    start: false,
    logger: NO_LOGS,
    privateKey: await keyOf(seed),
    addresses: { listen },
    transports: [
      withSocketHooks(
        m.tcp({
          // With a full queue the kernel ignores SWIM's TCP probes, as a lost host would.
          backlog: CONNECTIONS_MAX,
          inboundSocketInactivityTimeout: 0,
          outboundSocketInactivityTimeout: 0,
        }),
        { connect, onListening },
      ),
    ],
    connectionEncrypters: [m.noise()],
    streamMuxers: [
      guardedYamux(
        m.yamux({
          keepAliveInterval: YAMUX_PING_INTERVAL_MS,
          maxEarlyStreams: EARLY_STREAMS_MAX,
          maxInboundStreams: STREAMS_MAX,
          maxOutboundStreams: STREAMS_MAX,
        }),
      ),
    ],
    connectionManager: {
      maxConnections: CONNECTIONS_MAX,
      // High: SWIM's TCP probes use the same port, and many nodes may share a NAT address.
      inboundConnectionThreshold: 1_000,
      // libp2p would refuse members while strangers hold the slots. The guard and the relay have their own limits.
      maxIncomingPendingConnections: Number.MAX_SAFE_INTEGER,
      addressDialTimeout: HANDSHAKE_MS_MAX,
      inboundUpgradeTimeout: HANDSHAKE_MS_MAX,
      inboundStreamProtocolNegotiationTimeout: STREAM_OPEN_MS_MAX,
    },
    connectionMonitor: { enabled: false },
    connectionGater: {
      denyDialPeer: (peer) => !admits(peer),
      denyInboundEncryptedConnection: (peer, incoming) => {
        onInbound?.(peer, incoming);
        return !admits(peer);
      },
      denyOutboundEncryptedConnection: (peer) => !admits(peer),
    },
    services: {
      identify: () => IN_PLACE_OF_IDENTIFY,
      gossip: m.gossipsub(gossipsubSettings()),
      circuits: ({ upgrader }: { upgrader: Upgrader }) => ({ upgrader }),
    },
  });
  node.addEventListener('connection:open', ({ detail }) => {
    const socket = socketOf(detail);
    if (socket === undefined) return;
    handshakes.release(socket);
    handshakes.trust(socket);
  });
  disablePeerStore(node);
  connectGossipsub(node, node.services.gossip);
  return node;
}

async function connect(
  target: Multiaddr,
  { signal }: { readonly signal: AbortSignal },
): Promise<Socket> {
  const [address = '', port] = target.getComponents().map(({ value }) => value);
  const socket = await dialPeer({ address, port: Number(port) }, { signal });
  watchPeerSocket(socket, 'outbound');
  return socket;
}

/**
 * Makes a relayed byte stream a connection like any other, with noise from end to end.
 *
 * @param peer The expected peer id if this node dials.
 */
export async function upgradeCircuit(
  node: Libp2pNode,
  circuit: Duplex,
  signal: AbortSignal,
  peer?: string,
): Promise<void> {
  const { multiaddr, CircuitConnection } = await modules();
  const { upgrader } = node.services.circuits;
  const connection = new CircuitConnection(circuit, {
    remoteAddr: multiaddr(peer === undefined ? '/p2p-circuit' : `/p2p-circuit/p2p/${peer}`),
    direction: peer === undefined ? 'inbound' : 'outbound',
    log: node.logger.forComponent('circuit'),
  });
  try {
    if (peer === undefined) await upgrader.upgradeInbound(connection, { signal });
    else await upgrader.upgradeOutbound(connection, { signal });
  } catch (error) {
    circuit.destroy();
    throw error;
  }
}

/** @throws SwarmError SWARM_PORT_TAKEN */
export async function startNode(node: Libp2pNode, port: number): Promise<void> {
  node.addEventListener('connection:open', ({ detail }) => gatherWrites(detail));
  try {
    await node.start();
  } catch (error) {
    await node.stop();
    // libp2p joins the errors of all its listeners into one message.
    if (!String(error).includes('EADDRINUSE')) throw error;
    const by = portHolder('tcp', port);
    throw new SwarmError(
      { code: 'SWARM_PORT_TAKEN', port, protocol: 'tcp', by },
      `TCP port ${port} for gossip is in use by ${by}: stop it or choose another port`,
      { cause: error },
    );
  }
}

/** The listening port, selected by the system if the configured one is 0. */
export function listenPort(node: Libp2pNode): number {
  for (const address of node.getMultiaddrs()) {
    const tcp = /\/tcp\/(\d+)/.exec(address.toString())?.[1];
    if (tcp !== undefined) return Number(tcp);
  }
  return 0;
}

/** libp2p would derive the public key in JavaScript, which takes 50 ms. */
async function keyOf(seed: Uint8Array): Promise<PrivateKey> {
  const { privateKeyFromRaw } = await modules();
  return privateKeyFromRaw(Uint8Array.of(...seed, ...rawPublicKeyOf(seed)));
}

function hostPart(address: string): string {
  const family = isIP(address);
  return `/${family === 0 ? 'dns' : `ip${family}`}/${address}`;
}

/**
 * Message signatures are disabled, as they take three times the CPU: members are authenticated, and noise
 * protects each hop. Peer scores are disabled, as they penalize members that share an address.
 */
function gossipsubSettings() {
  return {
    globalSignaturePolicy: 'StrictNoSign' as const,
    msgIdFn: ({ topic, data }: Message) =>
      createHash('sha256').update(topic).update(data).digest().subarray(0, MESSAGE_ID_BYTES),
    D: 6,
    Dlo: 4,
    Dhi: 12,
    Dlazy: 6,
    Dscore: 4,
    Dout: 2,
    heartbeatInterval: 1_000,
    mcacheLength: 5,
    mcacheGossip: 3,
    seenTTL: 120_000,
    floodPublish: false,
    doPX: false,
    tagMeshPeers: false,
    emitSelf: false,
    fallbackToFloodsub: false,
    allowPublishToZeroTopicPeers: true,
    ignoreDuplicatePublishError: true,
    scoreParams: { IPColocationFactorWeight: 0, behaviourPenaltyWeight: 0, decayInterval: 60_000 },
    idontwantMinDataSize: 4_096,
    maxInboundDataLength: MESSAGE_BYTES_MAX,
    maxOutboundBufferSize: 16 * MESSAGE_BYTES_MAX,
    gossipsubIWantFollowupMs: 12_000,
  };
}
