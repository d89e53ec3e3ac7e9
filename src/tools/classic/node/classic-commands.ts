import { ConfigError, refuseInsecure } from '../../../agent/host/config.js';
import type { ClassicCommands } from '../../../api/index.js';
import { formatHostPort } from '../../../base/host-port.js';
import { invalidRequest, SwarmError } from '../../../model/swarm-error.js';
import { CLASSIC_STRATEGIES, discoveryLabel, parseDiscovery } from '../index.js';
import { type ClassicOptions, ENGINE_PORT, openClassic } from './classic-endpoint.js';

/** Discovery groups of one node. */
const DISCOVERY_GROUPS_MAX = 64;

/** The `shoal swarm` commands, which replace those of the classic Swarm. */
export function classicCommands(options: ClassicOptions): ClassicCommands {
  const groups = new DiscoveryGroups(options);
  return {
    joinGroup: (text, address) => groups.join(tokenOf(text), address),
    leaveGroup: (text) => groups.leave(tokenOf(text)),
    listGroup: (text) => groups.list(tokenOf(text)),
    async manage({ host, port, plain, strategy, discovery, files }) {
      // Throws on a worker, where the endpoint would never answer.
      void options.node.manager;
      const chosen = CLASSIC_STRATEGIES.find((one) => one === strategy);
      if (chosen === undefined)
        throw invalidRequest(
          `unknown strategy '${strategy}': use ${CLASSIC_STRATEGIES.join(', ')}`,
        );
      const address = { host, port };
      try {
        if (plain) refuseInsecure('tcp', address, options.config.tcpInsecure, 'omit --no-tls');
        return await openClassic(options, {
          address,
          ...(plain ? {} : { tls: files === undefined ? {} : { files } }),
          strategy: chosen,
          ...(discovery === '' ? {} : { discovery: tokenOf(discovery) }),
        });
      } catch (error) {
        throw error instanceof ConfigError ? invalidRequest(error.message) : error;
      }
    },
  };
}

/** Groups of nodes by `token://` discovery, stored as labels in the nodes' registrations. */
class DiscoveryGroups {
  readonly #options: Pick<ClassicOptions, 'node' | 'state'>;

  constructor(options: Pick<ClassicOptions, 'node' | 'state'>) {
    this.#options = options;
  }

  /** Adds this node to the group. @returns Its address there. @throws SwarmError SWARM_INVALID, SWARM_EXHAUSTED */
  join(token: string, address: string): string {
    const { node, state } = this.#options;
    const { active } = node;
    if (active === undefined)
      throw invalidRequest(
        'this node is not part of a swarm, which discovery needs: join the swarm first (docker swarm join --token …), then the group',
      );
    const groups = state.discovery;
    if (!Object.hasOwn(groups, token) && Object.keys(groups).length >= DISCOVERY_GROUPS_MAX)
      throw new SwarmError(
        { code: 'SWARM_EXHAUSTED', what: 'groups' },
        `this node is in the maximum of ${DISCOVERY_GROUPS_MAX} groups: leave one first`,
      );
    const registered =
      address ||
      formatHostPort({ address: state.swarm?.advertise.address ?? '', port: ENGINE_PORT });
    state.setDiscovery({ ...groups, [token]: registered });
    active.session.refreshRegistration();
    return registered;
  }

  leave(token: string): void {
    const { node, state } = this.#options;
    const { [token]: _, ...rest } = state.discovery;
    state.setDiscovery(rest);
    node.active?.session.refreshRegistration();
  }

  /** Addresses of the group's nodes. @throws SwarmError SWARM_INACTIVE, SWARM_NOT_MANAGER */
  list(token: string): string[] {
    const label = discoveryLabel(token);
    const nodes = this.#options.node.manager.nodes();
    return nodes.flatMap(({ description }) => description.engineLabels[label] ?? []).sort();
  }
}

/** @throws SwarmError SWARM_INVALID */
function tokenOf(text: string): string {
  const parsed = parseDiscovery(text);
  if (typeof parsed === 'string') throw invalidRequest(parsed);
  return parsed.token;
}
