import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { AgentClient } from '../../src/cli/client/agent-client.js';
import { Lab } from '../../src/cli/lab/lab.js';
import { addNetns, deleteNetns, setOffloads } from '../support/wire.js';
import type { DataPath } from './paths.js';

interface Attached {
  readonly addresses: readonly string[];
}

/** `letter` is part of the names of namespaces. */
const VARIANTS = {
  'kernel-path': { driver: 'kernel', letter: 'f', isEncrypted: false },
  'kernel-path-sealed': { driver: 'kernel', letter: 'g', isEncrypted: true },
  native: { driver: 'native', letter: 'n', isEncrypted: false },
  'native-sealed': { driver: 'native', letter: 'e', isEncrypted: true },
  portable: { driver: 'portable', letter: 'p', isEncrypted: false },
} as const;

/** A lab of two agents on a direct wire, with a namespace attached to an overlay at each. */
export async function shoalPath(
  prefix: string,
  dir: string,
  name: keyof typeof VARIANTS,
  extraFlags: readonly string[],
): Promise<DataPath & { readonly clientHost: string; readonly manager: AgentClient }> {
  const { driver, letter, isEncrypted } = VARIANTS[name];
  const lab = new Lab({ dir: join(dir, name), prefix: `${prefix}-${letter}` });
  const apps = [`${prefix}-${letter}c`, `${prefix}-${letter}s`] as const;
  const close = async () => {
    await lab.down();
    apps.forEach(deleteNetns);
  };
  try {
    const status = await lab.up({ nodes: 2, wire: 'direct', driver, extraFlags });
    const clients = status.nodes.map((node) => new AgentClient(node.socket));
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
    return {
      name,
      title: `shoal, ${driver} driver${isEncrypted ? ', encrypted' : ''}`,
      manager,
      clientHost: status.nodes[0]?.namespace ?? '',
      client: apps[0],
      server: apps[1],
      serverAddress: (attached[1]?.addresses[0] ?? '').replace(/\/.*/, ''),
      pids: status.nodes.flatMap((node) => node.pid ?? []),
      setWire: (mode, gro) => {
        for (const node of status.nodes) setOffloads(node.namespace, 'eth0', mode, gro);
      },
      attach: (netns) => attach(clients[1] as AgentClient, netns),
      close,
    };
  } catch (error) {
    await close();
    throw error;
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
