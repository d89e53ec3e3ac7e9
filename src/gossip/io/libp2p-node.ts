import { createHash } from 'node:crypto';
import { isIP } from 'node:net';
import type { Message } from '@libp2p/gossipsub';
import type { Ed25519PrivateKey, PeerId } from '@libp2p/interface';
import type { Multiaddr } from '@multiformats/multiaddr';
import { portHolder } from '../../base/io/port-holder.js';
import { SwarmError } from '../../base/swarm-error.js';
import { guardedYamux } from './libp2p-workarounds.js';

/** Loads libp2p after the polyfill in `libp2p-workarounds.ts`. */
async function loadModules() {
  const [core, gossipsub, tcp, noise, yamux, identify, keys, peerId, multiaddr] = await Promise.all(
    [
      import('libp2p'),
      import('@libp2p/gossipsub'),
      import('@libp2p/tcp'),
      import('@libp2p/noise'),
      import('@libp2p/yamux'),
      import('@libp2p/identify'),
      import('@libp2p/crypto/keys'),
      import('@libp2p/peer-id'),
      import('@multiformats/multiaddr'),
    ],
  );
  return {
    createLibp2p: core.createLibp2p,
    gossipsub: gossipsub.gossipsub,
    tcp: tcp.tcp,
    noise: noise.noise,
    yamux: yamux.yamux,
    identify: identify.identify,
    generateKeyPairFromSeed: keys.generateKeyPairFromSeed,
    peerIdFromPrivateKey: peerId.peerIdFromPrivateKey,
    multiaddr: multiaddr.multiaddr,
  };
}

type Modules = Awaited<ReturnType<typeof loadModules>>;
let loading: Promise<Modules> | undefined;

function modules(): Promise<Modules> {
  loading ??= loadModules();
  return loading;
}

/** In both directions. Records use up to 80 connections, tunnels the rest. */
const CONNECTIONS_MAX = 256;
const MESSAGE_BYTES_MAX = 1 << 20;
const MESSAGE_ID_BYTES = 16;

export interface Libp2pConfig {
  /** 32-byte Ed25519 seed. */
  readonly seed: Uint8Array;
  readonly bindAddress: string;
  readonly port: number;
  /** Whether an authenticated peer may connect. */
  readonly admits: (peer: PeerId) => boolean;
}

/** @param seed 32-byte Ed25519 seed. */
export async function peerIdOf(seed: Uint8Array): Promise<string> {
  const { peerIdFromPrivateKey } = await modules();
  return peerIdFromPrivateKey(await keyOf(seed)).toString();
}

/** `/ip4/192.0.2.1/tcp/7946/p2p/12D3...`. Noise verifies the peer id in the last part. */
export async function dialAddress(address: string, port: number, peer: string): Promise<Multiaddr> {
  const { multiaddr } = await modules();
  return multiaddr(`${hostPart(address)}/tcp/${port}/p2p/${peer}`);
}

export type Libp2pNode = Awaited<ReturnType<typeof createNode>>;

/** Creates a node that does not listen until `startNode`, so that handlers can be added first. */
export async function createNode({ seed, bindAddress, port, admits }: Libp2pConfig) {
  const m = await modules();
  const listen = [`${hostPart(bindAddress)}/tcp/${port}`];
  // libp2p binds IPv6 sockets to IPv6 only.
  if (bindAddress === '::') listen.push(`/ip4/0.0.0.0/tcp/${port}`);
  return m.createLibp2p({
    start: false,
    privateKey: await keyOf(seed),
    addresses: { listen },
    transports: [m.tcp({ backlog: 128 })],
    connectionEncrypters: [m.noise()],
    streamMuxers: [guardedYamux(m.yamux())],
    connectionManager: {
      maxConnections: CONNECTIONS_MAX,
      // High: SWIM's TCP probes use the same port, and many nodes may share a NAT address.
      inboundConnectionThreshold: 1_000,
      maxIncomingPendingConnections: 64,
      inboundUpgradeTimeout: 5_000,
    },
    connectionMonitor: { enabled: false },
    connectionGater: {
      denyDialPeer: (peer) => !admits(peer),
      denyInboundEncryptedConnection: (peer) => !admits(peer),
      denyOutboundEncryptedConnection: (peer) => !admits(peer),
    },
    services: { identify: m.identify(), gossip: m.gossipsub(gossipsubSettings()) },
  });
}

/** @throws SwarmError SWARM_PORT_TAKEN */
export async function startNode(node: Libp2pNode, port: number): Promise<void> {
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

async function keyOf(seed: Uint8Array): Promise<Ed25519PrivateKey> {
  const { generateKeyPairFromSeed } = await modules();
  return generateKeyPairFromSeed('Ed25519', seed);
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
    emitSelf: false,
    fallbackToFloodsub: false,
    allowPublishToZeroTopicPeers: true,
    ignoreDuplicatePublishError: true,
    scoreParams: { IPColocationFactorWeight: 0, behaviourPenaltyWeight: 0 },
    idontwantMinDataSize: 4_096,
    maxInboundDataLength: MESSAGE_BYTES_MAX,
    maxOutboundBufferSize: 16 * MESSAGE_BYTES_MAX,
    gossipsubIWantFollowupMs: 12_000,
  };
}
