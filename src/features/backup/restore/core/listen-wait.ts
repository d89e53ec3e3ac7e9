import { readLabel } from '../../../../model/labels.ts';
import type { ServiceSpec, TaskObject } from '../../../../model/service-model.ts';

const LISTEN_MS_MAX = { server: 600_000, unknown: 120_000, other: 3_000 };

/**
 * Decides how long the service that loads a dump gets to open a port. A task's status is no proof that the service has
 * none, because it omits a port that was opened late. So the node also looks at the running tasks.
 *
 * @param wasServer From the backup's manifest.
 */
export function planListenWait(
  { labels }: Pick<ServiceSpec, 'labels'>,
  tasks: readonly TaskObject[],
  nodeId: string,
  wasServer: boolean | undefined,
) {
  const running = tasks.filter(({ status }) => status.state === 'running');
  const isServer = wasServer === true || tasks.some(({ status }) => status.serving?.tcp.length);
  const hasNoPorts = wasServer === false || running.some(({ status }) => !status.serving);
  return {
    isServer,
    listenMsMax: LISTEN_MS_MAX[isServer ? 'server' : hasNoPorts ? 'other' : 'unknown'],
    idleMsMax: Math.max(LISTEN_MS_MAX.server, readLabel('shoal.ready-timeout', labels)),
    peerIds: running.flatMap((task) => (task.nodeId === nodeId ? task.id : [])),
  };
}
