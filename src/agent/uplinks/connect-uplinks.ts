import type { ManagerSession } from '../../control/index.ts';
import type { DataClient } from '../../data-process/client.ts';
import type { Gossip } from '../../gossip/index.ts';
import type { NodeUplinks } from './node-uplinks.ts';

/** Changes within this time make one write to the store. */
const LABEL_DELAY_MS = 1000;

/** Connects the node's uplinks to the planes of an active swarm. @returns A function that disconnects them. */
export function connectUplinks(
  uplinks: NodeUplinks,
  { data, gossip, session }: { data: DataClient; gossip: Gossip; session: ManagerSession },
): () => void {
  let timer: NodeJS.Timeout | undefined;
  const unsubscribe = uplinks.onChange((hasSwitched) => {
    if (hasSwitched) gossip.announcePath();
    timer ??= setTimeout(() => {
      timer = undefined;
      session.refreshRegistration();
    }, LABEL_DELAY_MS).unref();
  });
  // A metered node checks its uplink rarely, so the session may be the first to notice a failure.
  const unwatch = session.onQuorum((hasQuorum) => {
    if (hasQuorum) return;
    data.notify('checkUplinks');
    uplinks.onSessionLost();
  });
  const unfollow = uplinks.onRoutesChange(() => gossip.setDatagramSender(uplinks));
  gossip.setDatagramSender(uplinks);
  data.events.uplinks = (report) => uplinks.follow(report ?? undefined);
  uplinks.follow(data.facts.uplinks);
  return () => {
    delete data.events.uplinks;
    unsubscribe();
    unwatch();
    unfollow();
    clearTimeout(timer);
  };
}
