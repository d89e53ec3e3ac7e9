import { errorMessage } from '../base/error.ts';
import { firewallFailureLevel, INGRESS_IFNAME } from '../dataplane/host/index.ts';
import { boundPort, duplicate } from '../dataplane/io/index.ts';
import { KernelPath, removeKernelPath, UPCALL_TAP } from '../dataplane/kernel/index.ts';
import { KernelFlows } from '../dataplane/services/kernel/index.ts';
import { SwarmError } from '../model/swarm-error.ts';
import type { DataPathConfig } from './config.ts';
import { Dataplane, type DataplaneConfig } from './dataplane.ts';
import { kernelChosenReason, kernelOffReason } from './driver-info.ts';
import type { PacketFds } from './processes.ts';

type Config = Omit<DataplaneConfig, 'driver' | 'kernel' | 'explain'> & {
  readonly driver: DataPathConfig['dataPathDriver'];
  readonly kernelFlows: number;
  /** A predecessor's `packetFdsOf`. They are copied. */
  readonly inherited: PacketFds;
};

const RECEIVERS = ['IPv4 socket', 'IPv6 socket'];

export function packetFdsOf({ thread, kernel }: Dataplane): PacketFds {
  const all = [
    ...RECEIVERS.map((name, i) => [name, thread.receiverFds[i]]),
    [UPCALL_TAP, kernel?.flows.tapFd],
  ];
  return {
    ...Object.fromEntries(all.filter(([, fd]) => fd !== undefined)),
    ...kernel?.programs.loaded,
    ...kernel?.lanes.fds,
  };
}

/**
 * Opens the configured data path. `auto` takes the kernel path if it starts, otherwise the userspace path.
 *
 * @throws SwarmError SWARM_PORT_TAKEN; SWARM_UNSUPPORTED if the configured driver is not available.
 */
export async function openDataplane(config: Config): Promise<Dataplane> {
  const { driver } = config;
  if (driver === 'native' || driver === 'portable') return openWithoutKernel({ ...config, driver });
  try {
    return await openWithKernel(config);
  } catch (cause) {
    const off = kernelOffReason(errorMessage(cause));
    if (driver === 'auto')
      return openWithoutKernel({ ...config, driver, explain: (reason) => `${reason}; ${off}` });
    await removeKernelPath();
    if (cause instanceof SwarmError) throw cause;
    throw new SwarmError({ code: 'SWARM_UNSUPPORTED' }, `${off}, or set --data-path-driver auto`, {
      cause,
    });
  }
}

async function openWithoutKernel(config: DataplaneConfig & Config): Promise<Dataplane> {
  const { io, inherited } = config;
  // The vxlan device of an earlier kernel path would hold the UDP port.
  await removeKernelPath();
  const receiverFds = copyReceivers(inherited, (port) => port === io.udpPort);
  return Dataplane.open({ ...config, io: { ...io, receiverFds } });
}

async function openWithKernel(config: Config): Promise<Dataplane> {
  const { self, io, log, host, events, inherited } = config;
  const kernel = await KernelPath.open(
    {
      nodeId: self,
      udpPort: io.udpPort,
      flowsMax: config.kernelFlows,
      host,
      inherited,
      onBypass(reason) {
        if (reason === undefined) log.info({}, 'kernel path resumed');
        else log.warn({ reason }, 'kernel path bypassed');
        events.onDriver();
      },
    },
    (started, kernelHost) =>
      new KernelFlows(started, kernelHost, {
        ingressLink: INGRESS_IFNAME,
        onNoNftables: () =>
          void firewallFailureLevel().then((level) =>
            log[level]({}, 'published ports use the proxy: the kernel path needs nftables'),
          ),
      }),
  );
  if (kernel.flowsMax !== config.kernelFlows)
    log.info({ flows: kernel.flowsMax }, 'eBPF maps keep their size until a reboot');
  kernel.lanes.inherit(inherited, config.encryptionThreads);
  // The vxlan device holds the port; the programs divert datagrams to the packet thread's own.
  const own = { ...io, udpPort: 0, receiverFds: copyReceivers(inherited, () => true) };
  const explain = () => kernelChosenReason(config.driver);
  try {
    return await Dataplane.open({ ...config, driver: 'auto', io: own, kernel, explain });
  } catch (error) {
    await kernel.yield();
    kernel.lanes.close();
    throw error;
  }
}

function copyReceivers(inherited: PacketFds, isUsable: (port: number) => boolean) {
  return RECEIVERS.map((name) => {
    const fd = inherited[name];
    return fd !== undefined && isUsable(boundPort(fd)) ? duplicate(fd) : undefined;
  });
}
