import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { once } from 'node:events';
import { Socket } from 'node:net';
import { SwarmError } from '../../base/swarm-error.js';
import {
  loadNative,
  nativeUnavailableReason,
  openTcpClientInNetns,
  openTcpSocketAs,
  openUdpInNetns,
} from '../../dataplane/io/index.js';
import {
  type IngressOptions,
  type NamespaceSockets,
  NativeProxyDriver,
  PortableProxyDriver,
  type ProxyDriver,
  type TakeSocket,
} from '../../dataplane/services/proxy/index.js';
import type { AgentConfig } from '../host/config.js';

export type IngressDriverConfig = Pick<AgentConfig, 'ingressDriver' | 'ingressThreads'>;

const sockets: NamespaceSockets = { tcp: tcpSocketIn, udp: udpSocketIn, as: tcpSocketAs };

/**
 * Selects the driver of published ports: native if available, unless configured otherwise.
 *
 * @throws SwarmError SWARM_UNSUPPORTED if `native` is configured but not available.
 */
export function ingressDriverKind({ ingressDriver }: IngressDriverConfig): ProxyDriver['kind'] {
  if (ingressDriver !== 'portable' && loadNative() !== undefined) return 'native';
  if (ingressDriver !== 'native') return 'portable';
  throw new SwarmError({ code: 'SWARM_UNSUPPORTED' }, nativeUnavailableReason());
}

/** @throws The errors of `ingressDriverKind`. */
export function openIngressDriver(
  config: IngressDriverConfig,
  takeSocket?: TakeSocket,
): IngressOptions['driver'] {
  const binding = ingressDriverKind(config) === 'native' ? loadNative() : undefined;
  const threads = config.ingressThreads;
  return (policy) =>
    binding === undefined
      ? new PortableProxyDriver(policy, { sockets, takeSocket })
      : new NativeProxyDriver(policy, { binding, threads, takeSocket });
}

export function tcpSocketIn(netns: string, address: string): Socket {
  const fd = openTcpClientInNetns(netns, address);
  return new Socket({ fd, allowHalfOpen: true, readable: true, writable: true });
}

function tcpSocketAs(address: string, port: number): Socket {
  const fd = openTcpSocketAs(address, port);
  return new Socket({ fd, allowHalfOpen: true, readable: true, writable: true });
}

export async function udpSocketIn(netns: string, address: string): Promise<UdpSocket> {
  const isV6 = address.includes(':');
  const fd = openUdpInNetns(netns, isV6 ? '::' : '0.0.0.0', 0);
  const socket = createSocket({ type: isV6 ? 'udp6' : 'udp4' });
  const listening = once(socket, 'listening');
  socket.bind({ fd });
  await listening;
  return socket;
}
