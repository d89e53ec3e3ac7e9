/** The kinds of traffic. Each is a lab of two nodes, with a client at the first and a server on the second. */

import { childrenOf, processesIn } from '../../test/support/proc.ts';
import { startIn } from '../../test/support/run.ts';
import { type Entry, type MeshContext, openShoalMesh, serverArgv } from '../ingress/mesh.ts';
import type { ProxyPath } from '../ingress/paths.ts';
import { type ShoalPathName, shoalPath } from '../overlay/shoal-path.ts';

export interface Lane extends Pick<ProxyPath, 'client' | 'address' | 'port' | 'pids' | 'close'> {
  /** The namespaces of the nodes. */
  readonly hosts: readonly string[];
  readonly serverPids: readonly number[];
}

/** Time that a packet thread spends polling is no cost of a packet. */
const agentFlags = ['--busy-poll-micros', '0'];

/** @param port A number that no other lane has. */
type OpenLane = (context: MeshContext, port: number, isOther: boolean) => Promise<Lane>;

const toEndpoint =
  (name: ShoalPathName): OpenLane =>
  async (context, port, isOther) => {
    const build = isOther ? context.other : undefined;
    const path = await shoalPath(`sc${process.pid}-${port}`, name, {
      dir: context.dir,
      build,
      agentFlags,
    });
    const server = startIn(path.server, context.lifetimeMs, ...serverArgv(context));
    server.done.catch(() => undefined);
    return {
      client: path.client,
      address: path.serverAddress,
      port: context.tcpPort,
      hosts: path.hosts,
      pids: processesIn(path.hosts),
      serverPids: [server.child.pid ?? 0],
      async close() {
        server.child.kill('SIGKILL');
        await path.close();
      },
    };
  };

const toService =
  (entry: Entry): OpenLane =>
  async (context, port, isOther) => {
    const mesh = await openShoalMesh(context, port, entry, { isOther });
    const descend = (pid: number): number[] => [pid, ...childrenOf(pid).flatMap(descend)];
    // The task descends from its node's supervisor, but has a namespace of its own.
    const serverPids = mesh.pids.flatMap(descend).filter((pid) => !mesh.pids.includes(pid));
    return { ...mesh, serverPids };
  };

export const KINDS = {
  plain: toEndpoint('kernel-path'),
  vip: toService('vip'),
  port: toService('port'),
  policy: toEndpoint('kernel-path-policy'),
  encrypted: toEndpoint('kernel-path-sealed'),
} as const satisfies Readonly<Record<string, OpenLane>>;
