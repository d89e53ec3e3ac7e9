import { silentLogger } from '../../base/logger.ts';
import type { Runtime } from '../../runtime/index.ts';
import type { AgentConfig } from '../host/config.ts';
import { Engine } from '../host/engine.ts';
import { readFacts } from '../host/facts.ts';
import type { Log } from '../host/log.ts';
import { Runtimes } from './runtimes.ts';

/**
 * Calls `work` with the runtimes that respond, while no agent uses them. It does not wait for a container engine.
 *
 * @returns Whether the engine responded.
 */
export async function withRuntimes(
  config: AgentConfig,
  log: Log,
  work: (runtimes: readonly Runtime[], engine: Engine | undefined) => Promise<unknown>,
): Promise<boolean> {
  const watched = await Engine.watch(config, silentLogger);
  const engine = watched?.isUnreachable === false ? watched : undefined;
  const runtimes = await Runtimes.open(config, readFacts(config), engine, undefined, log);
  try {
    await work(runtimes.all, engine);
    return engine !== undefined;
  } finally {
    await runtimes.close();
    watched?.close();
  }
}
