import { FULL_VERSION } from '../../base/io/build-info.js';
import type { NodeRegistration } from '../../control/index.js';
import { SUPPORTED_LEVEL } from '../../model/feature-level.js';
import { RUNTIME_PLUGIN } from '../../model/host-image.js';
import { LINK_PROFILE_LABEL } from '../../model/link-profile.js';
import type { NodeAvailability, NodeDevices, NodeEncryption } from '../../model/swarm-model.js';
import type { NodeAddresses } from '../host/addresses.js';
import type { AgentConfig } from '../host/config.js';
import type { StaticFacts } from '../host/facts.js';
import type { Runtimes } from '../tasks/runtimes.js';

const NANO = 1e9;

type NodeRuntimes = Pick<Runtimes, 'kinds' | 'descriptions'>;

/** The description that this node sends to the managers. */
export function registrationOf(
  config: AgentConfig,
  facts: StaticFacts & {
    readonly routes: readonly string[];
    readonly encryption?: NodeEncryption | undefined;
    readonly devices?: NodeDevices | undefined;
  },
  runtimes: NodeRuntimes,
  addresses: NodeAddresses,
  availability: NodeAvailability,
): NodeRegistration {
  const { genericResources = [] } = facts;
  return {
    description: {
      hostname: config.hostname,
      os: 'linux',
      architecture: facts.architecture,
      nanoCpus: facts.cpuCount * NANO,
      memoryBytes: facts.memoryBytes,
      ...(genericResources.length > 0 && { genericResources }),
      ...(facts.devices && { devices: facts.devices }),
      engineVersion: FULL_VERSION,
      featureLevel: SUPPORTED_LEVEL,
      routes: facts.routes,
      ...(facts.encryption && { encryption: facts.encryption }),
      engineLabels: Object.assign(
        {},
        ...runtimes.descriptions.map(({ labels }) => labels),
        facts.labels,
        config.linkProfile === 'wan' && { [LINK_PROFILE_LABEL]: config.linkProfile },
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
function pluginsOf({
  kinds,
  descriptions,
}: NodeRuntimes): NodeRegistration['description']['plugins'] {
  const plugins = [
    ...['bridge', 'host', 'null', 'overlay'].map((name) => ({ type: 'Network', name })),
    ...kinds.map((name) => ({ type: RUNTIME_PLUGIN, name })),
    ...descriptions.flatMap(({ plugins }) => plugins.filter(({ type }) => type !== 'Network')),
  ];
  const unique = new Map(plugins.map((one) => [`${one.type}/${one.name}`, one]));
  return [...unique.keys()].sort().flatMap((key) => unique.get(key) ?? []);
}
