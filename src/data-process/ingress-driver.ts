import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { Socket } from 'node:net';
import { bindUdp } from '../base/io/bind-udp.ts';
import {
  loadNative,
  nativeUnavailableReason,
  openFreeSocket,
  openTcpClientInNetns,
  openTcpSocketAs,
  openUdpInNetns,
  openUdpSocketAs,
  SysError,
} from '../dataplane/io/index.ts';
import {
  type IngressOptions,
  type NamespaceSockets,
  NativeProxyDriver,
  PortableProxyDriver,
  type ProxyDriver,
  type TakeSocket,
} from '../dataplane/services/proxy/index.ts';
import { SwarmError } from '../model/swarm-error.ts';
import type { DataPathConfig } from './config.ts';

export type IngressDriverConfig = Pick<DataPathConfig, 'ingressDriver' | 'ingressThreads'>;

const sockets: NamespaceSockets = {
  tcp: tcpSocketIn,
  udp: udpSocketIn,
  as: tcpSocketAs,
  udpAs: async (address, port, link) => {
    const fd = openUdpSocketAs(address, link, port);
    return bindUdp(createSocket(address.includes(':') ? 'udp6' : 'udp4'), { fd });
  },
};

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
      ? new PortableProxyDriver(policy, { sockets, takeSocket: orAbsentAddress(takeSocket) })
      : new NativeProxyDriver(policy, { binding, threads, takeSocket });
}

/** Node cannot bind a floating address that the host does not hold, so this supplies the socket for it. */
function orAbsentAddress(takeSocket: TakeSocket | undefined): TakeSocket {
  return (protocol, address, port) => {
    const inherited = takeSocket?.(protocol, address, port);
    if (inherited !== undefined || address === '::' || address.includes('%')) return inherited;
    try {
      return { fd: openFreeSocket(protocol, address, port), isIpv6: address.includes(':') };
    } catch (error) {
      const isKnown = error instanceof SysError && error.detail.code === 'SYS_CALL_FAILED';
      // The driver reports the `code` of Node's own errors.
      throw isKnown ? Object.assign(new Error(error.message), { code: error.detail.errno }) : error;
    }
  };
}

export function tcpSocketIn(netns: string, address: string): Socket {
  const fd = openTcpClientInNetns(netns, address);
  return new Socket({ fd, allowHalfOpen: true, readable: true, writable: true });
}

function tcpSocketAs(address: string, port: number, link?: string): Socket {
  const fd = openTcpSocketAs(address, port, link);
  return new Socket({ fd, allowHalfOpen: true, readable: true, writable: true });
}

export async function udpSocketIn(netns: string, address: string): Promise<UdpSocket> {
  const isV6 = address.includes(':');
  const fd = openUdpInNetns(netns, isV6 ? '::' : '0.0.0.0', 0);
  return bindUdp(createSocket({ type: isV6 ? 'udp6' : 'udp4' }), { fd });
}
