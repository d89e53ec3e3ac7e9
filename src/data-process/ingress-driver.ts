import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { Socket } from 'node:net';
import { bindUdp } from '../base/io/bind-udp.ts';
import {
  attachFilter,
  FORGED_LOOPBACK_FILTER,
  inNetns,
  isErrno,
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
      ? new PortableProxyDriver(policy, { sockets, takeSocket: orPrepared(takeSocket) })
      : new NativeProxyDriver(policy, { binding, threads, takeSocket });
}

/**
 * Supplies the portable driver with the sockets that Node cannot open: one on a floating address that the host does not
 * hold, and one for UDP with a socket filter.
 */
function orPrepared(takeSocket: TakeSocket | undefined): TakeSocket {
  return (protocol, address, port) => {
    const inherited = takeSocket?.(protocol, address, port);
    if (protocol === 'tcp' && (inherited || address === '::' || address.includes('%')))
      return inherited;
    try {
      if (inherited === undefined) return openPortSocket(protocol, address, port);
      attachFilter(inherited.fd, FORGED_LOOPBACK_FILTER);
      return inherited;
    } catch (error) {
      const isKnown = error instanceof SysError && error.detail.code === 'SYS_CALL_FAILED';
      // The driver reports the `code` of Node's own errors.
      throw isKnown ? Object.assign(new Error(error.message), { code: error.detail.errno }) : error;
    }
  };
}

function openPortSocket(...place: Parameters<TakeSocket>): ReturnType<TakeSocket> {
  const [protocol, address, port] = place;
  try {
    return { fd: openFreeSocket(protocol, address, port), isIpv6: address.includes(':') };
  } catch (error) {
    if (address !== '::' || !isErrno(error, 'EAFNOSUPPORT', 'EADDRNOTAVAIL')) throw error;
    return openPortSocket(protocol, '0.0.0.0', port);
  }
}

export function tcpSocketIn(netns: string, address: string, source?: string): Socket {
  const fd =
    source === undefined
      ? openTcpClientInNetns(netns, address)
      : inNetns(netns, () => openTcpSocketAs(source, 0));
  return new Socket({ fd, allowHalfOpen: true, readable: true, writable: true });
}

function tcpSocketAs(address: string, port: number, link?: string): Socket {
  const fd = openTcpSocketAs(address, port, link);
  return new Socket({ fd, allowHalfOpen: true, readable: true, writable: true });
}

export async function udpSocketIn(
  netns: string,
  address: string,
  source?: string,
): Promise<UdpSocket> {
  const isV6 = address.includes(':');
  const fd =
    source === undefined
      ? openUdpInNetns(netns, isV6 ? '::' : '0.0.0.0', 0)
      : inNetns(netns, () => openUdpSocketAs(source));
  return bindUdp(createSocket({ type: isV6 ? 'udp6' : 'udp4' }), { fd });
}
