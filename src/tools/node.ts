/**
 * The tools that run inside the agent. Unlike features they build on each other: the metrics, the status page and the
 * diagnostics all read the health overview. So they are wired together here instead of being listed.
 */
import type { NodeTools, OpenTools, ToolContext } from '../agent/extensions.js';
import { benchRoutes } from './bench/node/routes.js';
import { classicCommands } from './classic/node/classic-commands.js';
import { openClassic } from './classic/node/classic-endpoint.js';
import { beforeAgentStarts, faultRoutes } from './faults/node/faults.js';
import { diagnoseRoutes } from './health/diagnose/node/routes.js';
import { Overviews } from './health/problems/node/overviews.js';
import { inspectRoutes } from './health/report/inspect-routes.js';
import { createMetrics } from './metrics/node/agent-metrics.js';
import { serveMetrics } from './metrics/node/metrics-server.js';
import { publicReason } from './page/core/disclosure.js';
import { StatusPage } from './page/node/status-page.js';

export const NODE_TOOLS: NodeTools = {
  beforeStart: beforeAgentStarts,
  async openLab({ engineSocket }, log) {
    const dir = process.env['SHOAL_LAB_STATE_DIR'];
    if (!dir || engineSocket === undefined) return undefined;
    const { openLabServices } = await import('./lab/node/index.js');
    return openLabServices(dir, engineSocket, log.child({ part: 'lab' }));
  },
  open: openTools,
};

function openTools(agent: ToolContext): OpenTools {
  const { config, facts, log, output, reloader, node, nodes, runtimes, features } = agent;
  const classic = { ...agent, endpoints: new Set<symbol>() };
  const overviews = new Overviews({
    config,
    node,
    nodes,
    engine: agent.engine,
    hostRuntimeError: runtimes.hostError,
    limitProblems: agent.limitProblems,
    features,
    labels: () => facts.labels,
  });
  const metrics = createMetrics(node, overviews, features);
  return {
    gatherFacts: () => overviews.freshFacts(),
    classic: classicCommands(classic),
    metrics: () => metrics.text(),
    serve(backend, stop) {
      const page = new StatusPage(node, nodes, overviews, backend);
      node.onActive.add((swarm) => page.record(swarm));
      const faults = faultRoutes(config, reloader, {
        dataDir: config.dataDir,
        log: log.child({ part: 'faults' }),
        node,
        nodes,
        backend,
        emit: backend.emit,
        onParts: (parts) => overviews.setFaults(parts),
        stop,
      });
      const publicOverview = () => overviews.get(publicReason);
      return {
        routes: [
          ...benchRoutes(node, config.relayBytesPerSecond),
          ...inspectRoutes({ node, facts, output, publicOverview }),
          ...faults,
          ...overviews.routes(),
          ...page.routes(),
          ...diagnoseRoutes({ config, node, runtimes, overviews, log }),
        ],
        openMetrics: () =>
          config.metricsAddress &&
          serveMetrics(config.metricsAddress, {
            contentType: metrics.contentType,
            metrics: () => metrics.text(),
            health: () => page.health(),
            view: (query) => page.view(query, false),
          }),
        openClassic: () => config.classic && openClassic(classic, config.classic),
      };
    },
  };
}
