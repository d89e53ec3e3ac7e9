import type { OwnNode } from '../../agent/swarm/swarm-view.ts';
import type { Route } from '../../api/index.ts';
import type { openBenchServer } from './server.ts';

/** The routes of `shoal bench`; their code is loaded at the first request. */
export function benchRoutes(node: OwnNode, relayBytesPerSecond: number): Route[] {
  let server: Promise<ReturnType<typeof openBenchServer>> | undefined;
  return (['run', 'endpoint', 'trial', 'control'] as const).map((name) => ({
    method: 'POST',
    path: `/shoal/v1/bench/${name}`,
    async handle(call) {
      const body = await call.body();
      server ??= import('./server.ts').then((module) =>
        module.openBenchServer(node, relayBytesPerSecond),
      );
      const loaded = await server;
      return { kind: 'raw', serve: (_, response) => loaded[name](body, response) };
    },
  }));
}
