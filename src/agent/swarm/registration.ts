import { FULL_VERSION } from '../../base/io/build-info.ts';
import type { NodeRegistration } from '../../control/index.ts';
import { discoveryLabel } from '../../model/classic.ts';
import { RUNTIME_PLUGIN } from '../../model/host-image.ts';
import { LINK_PROFILE_LABEL } from '../../model/link-profile.ts';
import { OTHER_ADDRESSES_LABEL } from '../../model/other-addresses.ts';
import { PROTOCOL_VERSION } from '../../model/protocol-version.ts';
import type { NodeAvailability } from '../../model/swarm-model.ts';
import { encodeUplinks, UPLINKS_LABEL } from '../../model/uplinks.ts';
import type { NodeAddresses } from '../host/addresses.ts';
import type { AgentConfig } from '../host/config.ts';
import type { StaticFacts } from '../host/facts.ts';
import { hostAddresses } from '../host/interfaces.ts';
import { backupsOf, chooseOfferedAddresses } from '../host/offered-addresses.ts';
import type { StateFile } from '../host/state-file.ts';
import type { Runtimes } from '../tasks/runtimes.ts';
import type { ActiveSwarm } from './active-swarm.ts';
import { describeUnderlay, overlayLinks } from './local-routes.ts';

const NANO = 1e9;

interface RegisteredNode {
  readonly config: AgentConfig;
  readonly facts: StaticFacts;
  readonly state: StateFile;
  readonly runtimes: Runtimes;
  readonly active: ActiveSwarm | undefined;
  readonly uplinks?: ActiveSwarm['uplinks'];
}

/** The description that this node sends to the managers. */
export function registrationOf(
  { config, facts, state, runtimes, active, uplinks }: RegisteredNode,
  addresses: NodeAddresses,
  availability: NodeAvailability,
): NodeRegistration {
  const { genericResources = [] } = facts;
  const { faults } = runtimes.condition;
  const encryption = active?.encryption.value;
  const excluded = [...overlayLinks(state), ...backupsOf(config)];
  const offered = chooseOfferedAddresses(addresses, hostAddresses(), new Set(excluded));
  const isMetered =
    config.linkProfile === 'wan' || config.meteredUplinks.includes(uplinks?.active ?? '');
  return {
    description: {
      hostname: config.hostname,
      os: 'linux',
      architecture: facts.architecture,
      nanoCpus: facts.cpuCount * NANO,
      memoryBytes: facts.memoryBytes,
      ...(genericResources.length > 0 && { genericResources }),
      ...Object.assign({}, ...(active?.features.map((one) => one.describe?.()) ?? [])),
      ...(faults.length > 0 && { startFaults: [...faults] }),
      engineVersion: FULL_VERSION,
      featureLevel: PROTOCOL_VERSION,
      ...describeUnderlay(state, active?.routes.remoteSites),
      ...(encryption && { encryption }),
      engineLabels: Object.assign(
        {},
        ...runtimes.descriptions.map(({ labels }) => labels),
        facts.labels,
        ...Object.entries(state.discovery).map(([token, at]) => ({ [discoveryLabel(token)]: at })),
        active?.paths.labels,
        uplinks && { [UPLINKS_LABEL]: encodeUplinks(uplinks.report.uplinks) },
        isMetered && { [LINK_PROFILE_LABEL]: 'wan' },
        offered.length > 0 && { [OTHER_ADDRESSES_LABEL]: offered.join() },
      ),
      plugins: pluginsOf(runtimes),
    },
    availability,
    address: addresses.advertise.address,
    dataPathAddress: addresses.dataPathAddress,
    gossipAddress: addresses.advertise.address,
    gossipPort: config.gossipPort,
  };
}

/** The agent provides the network drivers; those of a container engine are not listed. */
function pluginsOf({ kinds, descriptions }: Runtimes) {
  const plugins = [
    ...['bridge', 'host', 'null', 'overlay'].map((name) => ({ type: 'Network', name })),
    ...kinds.map((name) => ({ type: RUNTIME_PLUGIN, name })),
    ...descriptions.flatMap(({ plugins }) => plugins.filter(({ type }) => type !== 'Network')),
  ];
  const unique = new Map(plugins.map((one) => [`${one.type}/${one.name}`, one]));
  return [...unique.keys()].sort().flatMap((key) => unique.get(key) ?? []);
}
