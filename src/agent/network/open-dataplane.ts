import { SwarmError } from '../../base/swarm-error.js';
import { KernelPath, removeKernelPath } from '../../dataplane/kernel/index.js';
import { KernelFlows } from '../../dataplane/services/kernel/index.js';
import type { AgentConfig } from '../host/config.js';
import { INGRESS_IFNAME } from '../host/interfaces.js';
import { Dataplane, type DataplaneConfig } from './dataplane.js';
import { kernelChosenReason, kernelOffReason } from './driver-info.js';

type Config = Omit<DataplaneConfig, 'driver' | 'kernel' | 'explain'> & {
  readonly driver: AgentConfig['dataPathDriver'];
};

/**
 * Opens the configured data path. `auto` takes the kernel path if it starts, otherwise the userspace path.
 *
 * @param onFailure Called if the packet thread exits unexpectedly.
 * @throws SwarmError SWARM_PORT_TAKEN; SWARM_UNSUPPORTED if the configured driver is not available.
 */
export async function openDataplane(
  config: Config,
  onFailure: (error: Error) => void,
): Promise<Dataplane> {
  const { driver } = config;
  if (driver === 'native' || driver === 'portable') {
    await removeKernelPath();
    return Dataplane.open({ ...config, driver }, onFailure);
  }
  try {
    return await openWithKernel(config, onFailure);
  } catch (cause) {
    // Its device would hold the VXLAN port.
    await removeKernelPath();
    const off = kernelOffReason((cause as Error).message);
    if (driver === 'auto')
      return Dataplane.open(
        { ...config, driver, explain: (reason) => `${reason}; ${off}` },
        onFailure,
      );
    if (cause instanceof SwarmError) throw cause;
    throw new SwarmError({ code: 'SWARM_UNSUPPORTED' }, `${off}, or set --data-path-driver auto`, {
      cause,
    });
  }
}

async function openWithKernel(
  config: Config,
  onFailure: (error: Error) => void,
): Promise<Dataplane> {
  const { self, io, log, host } = config;
  const kernel = await KernelPath.open(
    {
      nodeId: self,
      udpPort: io.udpPort,
      host,
      onBypass: (reason) =>
        reason === undefined
          ? log.info({}, 'kernel path resumed')
          : log.warn({ reason }, 'kernel path bypassed'),
    },
    (started, kernelHost) =>
      new KernelFlows(started, kernelHost, {
        ingressLink: INGRESS_IFNAME,
        onNoNftables: () =>
          log.warn({}, 'published ports use the proxy: the kernel path needs nftables'),
      }),
  );
  const explain = () => kernelChosenReason(config.driver);
  try {
    // The vxlan device holds the port; the programs divert datagrams to the packet thread's own.
    return await Dataplane.open(
      { ...config, driver: 'auto', io: { ...io, udpPort: 0 }, kernel, explain },
      onFailure,
    );
  } catch (error) {
    await kernel.close(false);
    throw error;
  }
}
