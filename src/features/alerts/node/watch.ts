import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import type { Manager } from '../../../control/index.ts';
import type { Sender } from './sender.ts';
import { findAlerts } from './state.ts';

interface Running {
  readonly manager: Manager;
  readonly generation: number;
  readonly stop: AbortController;
  sender?: Sender;
}

/**
 * Runs a sender while this node is a manager and alerts are configured. Otherwise nothing is loaded, and the cost is
 * one lookup on the agent's shared timer.
 *
 * @returns A function that stops it.
 */
export function watchAlerts(agent: AgentParts): () => void {
  let current: Running | undefined;

  function start(manager: Manager, generation: number): Running {
    const running: Running = { manager, generation, stop: new AbortController() };
    import('./sender.ts')
      .then(({ Sender }) => {
        running.sender = new Sender(agent, manager, generation, running.stop.signal);
      })
      .catch((err) => agent.log.error({ err }, 'alerts not started'));
    return running;
  }

  const stopTicks = addHousekeeping(() => {
    const manager = agent.node.active?.manager;
    const row = findAlerts(manager);
    if (current?.manager !== manager || current?.generation !== row?.generation) {
      current?.stop.abort();
      current = manager && row && start(manager, row.generation);
    }
    current?.sender?.tick();
  });
  return () => {
    stopTicks();
    current?.stop.abort();
  };
}
