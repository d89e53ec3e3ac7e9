import { uptime } from 'node:os';
import type { StaticFacts } from '../../agent/host/facts.ts';
import type { LogOutput } from '../../agent/host/log.ts';
import type { OwnNode } from '../../agent/swarm/swarm-view.ts';
import { json, plainRoute, type Route } from '../../api/index.ts';
import { FULL_VERSION } from '../../base/io/build-info.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { Overview } from '../problems/index.ts';

export interface InspectSources {
  readonly node: OwnNode;
  readonly facts: StaticFacts;
  readonly output: Pick<LogOutput, 'readRecent'>;
  /** The overview's texts quote no command, path or value of a label. */
  publicOverview(): Promise<Overview>;
}

/** Returns the routes from which `shoal top` and `shoal report` learn about one node. */
export function inspectRoutes({ node, facts, output, publicOverview }: InspectSources): Route[] {
  return [
    plainRoute('GET', '/shoal/v1/usage', async () => {
      const { tasks } = node.requireActive();
      if (tasks !== undefined) return json(await tasks.usage.sample());
      throw new SwarmError({ code: 'SWARM_INACTIVE' }, 'this node is starting: try again');
    }),
    plainRoute('GET', '/shoal/v1/versions', () =>
      json({
        shoal: FULL_VERSION,
        nodejs: process.versions.node,
        kernel: facts.kernelVersion,
        operatingSystem: facts.operatingSystem,
        architecture: facts.architecture,
        hostUptimeMs: Math.round(uptime() * 1000),
        agentUptimeMs: Math.round(process.uptime() * 1000),
      }),
    ),
    plainRoute('GET', '/shoal/v1/log', async () => json({ text: await output.readRecent() })),
    plainRoute('GET', '/shoal/v1/public-overview', async () => json(await publicOverview())),
  ];
}
