import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { mock } from 'node:test';
import { runAgent } from '../../src/agent/agent.ts';
import { parseConfig } from '../../src/agent/host/config.ts';
import { ApiServer } from '../../src/api/index.ts';
import type { ServedRoute } from '../../src/api/io/call.ts';
import { type MetricSource, Metrics } from '../../src/base/io/metrics.ts';
import { loadAgentExtensions } from '../../src/commands.ts';
import { makeTempDir } from '../support/cleanup/index.ts';

export interface AgentSurface {
  readonly metrics: readonly MetricSource[];
  readonly routes: readonly ServedRoute[];
}

/**
 * Starts a real agent in a temporary folder, and returns the metrics and routes that it declares. The start is cut
 * short once the API listens, so the agent opens no port and leaves the host's network alone. It needs root.
 */
export async function readAgentSurface(): Promise<AgentSurface> {
  const folder = makeTempDir('shoal-references-');
  const config = parseConfig(
    {},
    {
      'data-dir': folder,
      socket: join(folder, 'docker.sock'),
      'engine-socket': 'none',
      'log-level': 'silent',
    },
  );
  const declared = mock.method(Metrics.prototype, 'add');
  const { listen } = ApiServer;
  const cutShort = new Error('the API listens');
  let routes: readonly ServedRoute[] = [];
  mock.method(ApiServer, 'listen', async (...args: Parameters<typeof listen>) => {
    const api = await listen(...args);
    routes = api.routes;
    await api.close();
    throw cutShort;
  });
  try {
    await runAgent(config, () => config, await loadAgentExtensions());
  } catch (error) {
    if (error !== cutShort) throw error;
  } finally {
    mock.restoreAll();
    rmSync(folder, { recursive: true, force: true });
  }
  return { metrics: declared.mock.calls.map((call) => call.arguments[0]), routes };
}
