import { ConfigError, refuseInsecure } from '../../../agent/host/config.ts';
import type { ClassicCommands } from '../../../api/index.ts';
import { formatHostPort } from '../../../base/host-port.ts';
import { CLASSIC_STRATEGIES, discoveryLabel, parseDiscovery } from '../../../model/classic.ts';
import { invalidRequest, SwarmError } from '../../../model/swarm-error.ts';
import { type ClassicOptions, ENGINE_PORT, openClassic } from './classic-endpoint.ts';

/** Discovery groups (`token://`) of one node. They are stored as labels in its registration. */
const DISCOVERY_GROUPS_MAX = 64;

/** The `shoal swarm` commands, which replace those of the classic Swarm. */
export function classicCommands(options: ClassicOptions): ClassicCommands {
  const { node, state } = options;
  return {
    joinGroup: (text, address) => joinGroup(options, tokenOf(text), address),
    leaveGroup(text) {
      const { [tokenOf(text)]: _, ...rest } = state.discovery;
      state.setDiscovery(rest);
      node.active?.session.refreshRegistration();
    },
    listGroup(text) {
      const label = discoveryLabel(tokenOf(text));
      const nodes = node.manager.nodes();
      return nodes.flatMap(({ description }) => description.engineLabels[label] ?? []).sort();
    },
    async manage({ host, port, plain, strategy, discovery, files }) {
      // Throws on a worker, where the endpoint would never answer.
      void node.manager;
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

/** @returns This node's address in the group. @throws SwarmError SWARM_INVALID, SWARM_EXHAUSTED */
function joinGroup({ node: { active }, state }: ClassicOptions, token: string, address: string) {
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
    address || formatHostPort({ address: state.swarm?.advertise.address ?? '', port: ENGINE_PORT });
  state.setDiscovery({ ...groups, [token]: registered });
  active.session.refreshRegistration();
  return registered;
}

/** @throws SwarmError SWARM_INVALID */
function tokenOf(text: string): string {
  const parsed = parseDiscovery(text);
  if (typeof parsed === 'string') throw invalidRequest(parsed);
  return parsed.token;
}
