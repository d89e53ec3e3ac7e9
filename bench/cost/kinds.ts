/** The kinds of traffic. Each is a lab of two nodes, with a client at the first and a server on the second. */
import { type MeshContext, openShoalMesh, serverArgv } from '../ingress/mesh.js';
import type { ProxyPath } from '../ingress/paths.js';
import { type ShoalPathName, shoalPath } from '../overlay/shoal-path.js';
import { processesIn } from '../support/proc.js';
import { startIn } from '../support/run.js';

export type Lane = Pick<ProxyPath, 'client' | 'address' | 'port' | 'pids' | 'close'>;

/** @param port A number that no other lane has. */
type OpenLane = (context: MeshContext, port: number, isOther: boolean) => Promise<Lane>;

const toEndpoint =
  (name: ShoalPathName): OpenLane =>
  async (context, port, isOther) => {
    const build = isOther ? context.other : undefined;
    const path = await shoalPath(`sc${process.pid}-${port}`, name, { dir: context.dir, build });
    const server = startIn(path.server, context.lifetimeMs, ...serverArgv(context));
    server.done.catch(() => undefined);
    return {
      client: path.client,
      address: path.serverAddress,
      port: context.tcpPort,
      pids: processesIn(path.hosts),
      async close() {
        server.child.kill('SIGKILL');
        await path.close();
      },
    };
  };

export const KINDS = {
  plain: toEndpoint('kernel-path'),
  vip: (context, port, isOther) => openShoalMesh(context, port, 'vip', { isOther }),
  port: (context, port, isOther) => openShoalMesh(context, port, 'port', { isOther }),
  policy: toEndpoint('kernel-path-policy'),
  encrypted: toEndpoint('kernel-path-sealed'),
} as const satisfies Readonly<Record<string, OpenLane>>;
