import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { MEMORY_FLAGS } from '../../src/base/io/memory-settings.js';
import { AgentClient } from '../../src/cli/client/agent-client.js';
import type { LabDriver } from '../../src/cli/lab/agent.js';
import { Lab } from '../../src/cli/lab/lab.js';
import { type Build, mainOf, OTHER } from '../support/other-build.js';
import {
  blockAllBetterThan,
  readPaths,
  type Transport,
  untilTransport,
} from '../support/transports.js';
import { addNetns, type Gro, setOffloads, type WireMode } from '../support/wire.js';
import type { DataPath } from './paths.js';

interface Attached {
  readonly addresses: readonly string[];
}

interface Variant {
  readonly driver: LabDriver;
  readonly transport: Transport;
  readonly isEncrypted: boolean;
}

export const SHOAL_PATHS = {
  'kernel-path': { driver: 'kernel', transport: 'vxlan', isEncrypted: false },
  'kernel-path-sealed': { driver: 'kernel', transport: 'vxlan', isEncrypted: true },
  native: { driver: 'native', transport: 'vxlan', isEncrypted: false },
  'native-sealed': { driver: 'native', transport: 'vxlan', isEncrypted: true },
  portable: { driver: 'portable', transport: 'vxlan', isEncrypted: false },
  nat: { driver: 'auto', transport: 'udp', isEncrypted: false },
  'nat-sealed': { driver: 'auto', transport: 'udp', isEncrypted: true },
  relay: { driver: 'auto', transport: 'relay', isEncrypted: false },
  'relay-sealed': { driver: 'auto', transport: 'relay', isEncrypted: true },
} as const satisfies Readonly<Record<string, Variant>>;
export type ShoalPathName = keyof typeof SHOAL_PATHS;

export interface ShoalOptions {
  /** The folder for the lab's own one. */
  readonly dir: string;
  readonly agentFlags?: readonly string[];
  readonly build?: Build | undefined;
}

/** The highest value that the flag takes. */
const NO_RELAY_LIMIT = ['--relay-limit-mbit', '100000'];

/** A lab with an application namespace on node1 and one on node2. A third node is the relay, if the path needs one. */
export async function shoalPath(
  prefix: string,
  name: ShoalPathName,
  { dir, agentFlags = [], build }: ShoalOptions,
): Promise<DataPath & { readonly clientHost: string; readonly manager: AgentClient }> {
  const { driver, transport, isEncrypted } = SHOAL_PATHS[name];
  const lab = new Lab({ dir: join(dir, prefix), prefix });
  // The lab removes all namespaces with its prefix.
  const apps = [`${prefix}-client`, `${prefix}-server`] as const;
  const isRelayed = transport === 'relay';
  const route = transport === 'vxlan' ? `${driver} driver` : `by ${transport}`;
  const title = `${build ? 'other ' : ''}shoal, ${route}${isEncrypted ? ', encrypted' : ''}`;
  try {
    const shape = { nodes: isRelayed ? 3 : 2, wire: isRelayed ? 'bridge' : 'direct' } as const;
    await lab.raise(shape);
    await blockAllBetterThan(lab, transport);
    await lab.up({
      ...shape,
      driver,
      extraFlags: [...(isRelayed ? NO_RELAY_LIMIT : []), ...agentFlags],
      command: build && [process.execPath, ...MEMORY_FLAGS, mainOf(build)],
    });
    const clients = lab.nodes.map((node) => new AgentClient(node.socket));
    const manager = clients[0] as AgentClient;
    await manager.call('POST', '/networks/create', {
      Name: 'bench',
      Driver: 'overlay',
      Attachable: true,
      IPAM: { Config: [{ Subnet: '10.93.0.0/20' }] },
      Options: isEncrypted ? { encrypted: 'true' } : {},
    });
    const attached: Attached[] = [];
    for (const [i, app] of apps.entries()) {
      addNetns(app);
      attached.push(await attach(clients[i] as AgentClient, app));
    }
    await untilTransport(lab, transport);
    return {
      name: build ? `${OTHER}${name}` : name,
      title,
      manager,
      clientHost: lab.node('node1').netns,
      client: apps[0],
      server: apps[1],
      serverAddress: (attached[1]?.addresses[0] ?? '').replace(/\/.*/, ''),
      hosts: lab.nodes.map(({ netns }) => netns),
      setWire: (mode, gro) => setWire(lab, isRelayed ? `${prefix}-wire` : undefined, mode, gro),
      verify: async () => {
        const used = (await readPaths(lab)).map((path) => path?.transport ?? 'none');
        if (used.some((one) => one !== transport))
          throw new Error(`${title}: the nodes send by ${used.join(' and ')}, not by ${transport}`);
      },
      attach: (netns) => attach(clients[1] as AgentClient, netns),
      close: () => lab.down(),
    };
  } catch (error) {
    await lab.down();
    throw error;
  }
}

/**
 * A bridge stands for a switch, whose work costs the hosts nothing. So super-frames cross it whole, and its ports
 * segment them: as on a direct wire, a packet is segmented once and aggregated once.
 */
function setWire(lab: Lab, bridgeNetns: string | undefined, mode: WireMode, gro: Gro): void {
  for (const { name, netns } of lab.nodes) {
    setOffloads(netns, 'eth0', bridgeNetns === undefined ? mode : 'pass-through', gro);
    if (bridgeNetns !== undefined) setOffloads(bridgeNetns, `p-${name}`, mode, 'off');
  }
}

const ATTACH_TIMEOUT_MS = 5000;

/** Retries until the new network has reached this agent. */
async function attach(client: AgentClient, netns: string): Promise<Attached> {
  const body = {
    network: 'bench',
    target: { kind: 'netns', path: `/run/netns/${netns}` },
    aliases: [],
  };
  for (const end = Date.now() + ATTACH_TIMEOUT_MS; ; ) {
    try {
      return (await client.call('POST', '/shoal/v1/attachments', body)) as Attached;
    } catch (error) {
      if (Date.now() > end) throw error;
      await delay(50);
    }
  }
}
