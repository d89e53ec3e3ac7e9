import { finishStart } from '../../base/io/memory-settings.ts';
import type { Assignments, NodeIdentity } from '../../control/index.ts';
import { DataClient } from '../../data-process/client.ts';
import { ingressDriverKind } from '../../data-process/ingress-driver.ts';
import type { DataSettings } from '../../data-process/protocol.ts';
import { Gossip } from '../../gossip/index.ts';
import { gossipBindAddress } from '../host/addresses.ts';
import type { AgentConfig } from '../host/config.ts';
import { ownAddresses } from '../host/interfaces.ts';
import type { Log } from '../host/log.ts';
import type { SavedSwarm } from '../host/state-file.ts';
import { rosterOf } from './roster.ts';

export interface PlaneOptions {
  readonly config: AgentConfig;
  readonly log: Log;
  readonly saved: SavedSwarm;
  readonly identity: NodeIdentity;
  /** Initial assignments; updates come from the session. */
  readonly assignments: Assignments;
}

/** Opens the ports of the data path and of gossip. @throws SwarmError SWARM_PORT_TAKEN, after closing both. */
export async function openPlanes(
  options: PlaneOptions,
): Promise<{ gossip: Gossip; data: DataClient }> {
  const { config, log, saved, identity, assignments } = options;
  // The data process would refuse a missing driver with less of a reason.
  ingressDriverKind(config);
  const data = await DataClient.open({
    settings: dataSettingsOf(options),
    dataDir: config.dataDir,
    seed: identity.seed,
    address: saved.dataPathAddress,
    log,
  });
  // Gossip opens last: until it admits the members, each of their dials would cost both sides a handshake.
  const gossip = await Gossip.open({
    self: identity.nodeId,
    bindAddress: gossipBindAddress(saved, ownAddresses()),
    port: config.gossipPort,
    advertiseAddress: saved.advertise.address,
    advertisePort: config.gossipPort,
    profile: config.gossipProfile,
    roster: rosterOf(assignments, identity.nodeId),
    seed: identity.seed,
    log: log.child({ part: 'gossip' }),
  }).catch(async (error) => {
    await data.close(false);
    throw error;
  });
  const { driver, reason } = data.facts;
  log.info({ driver, reason }, 'data path opened');
  finishStart();
  return { gossip, data };
}

function dataSettingsOf({ config, identity, assignments }: PlaneOptions): DataSettings {
  const { receiveBufferBytes, busyPollMicros, sourcePorts } = config;
  const udpPort = assignments.cluster.dataPathPort;
  return {
    nodeId: identity.nodeId,
    io: { udpPort, receiveBufferBytes, busyPollMicros, sourcePorts },
    staticVteps: config.staticVteps.map(({ address }) => ({ address })),
    dataPathDriver: config.dataPathDriver,
    kernelFlows: config.kernelFlows,
    relayBytesPerSecond: config.relayBytesPerSecond,
    outsideSubnet: config.outsideSubnet,
    ingressDriver: config.ingressDriver,
    ingressThreads: config.ingressThreads,
    encryptionThreads: config.encryptionThreads,
  };
}
