/** While the engine mounts a shared volume for a backup or a restore, it is treated as bound to its mount point. */
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../base/error.ts';
import { VolumeMounter } from '../../../runtime/index.ts';
import type { VolumeStore } from '../../volumes/storage/stores.ts';
import type { ReplicaSource } from '../wire/manifest.ts';

const mounted = new Set<{ readonly name: string; readonly path: string }>();

export async function whileMounted<Result>(
  { engine, node, log }: AgentParts,
  sources: readonly ReplicaSource[],
  work: () => Promise<Result>,
): Promise<Result> {
  const names = sources.flatMap(({ source, needsMount }) => (needsMount ? source : []));
  if (names.length === 0 || engine === undefined) return work();
  const mounter = new VolumeMounter(() => engine.socketPath, node.requireActive().identity.nodeId);
  const mountAll = async ([name, ...rest]: readonly string[]): Promise<Result> => {
    if (name === undefined) return work();
    const mount = { name, ...(await mounter.mount(name)) };
    mounted.add(mount);
    try {
      return await mountAll(rest);
    } finally {
      mounted.delete(mount);
      await mount
        .release()
        .catch((error) => log.warn({ output: errorMessage(error) }, 'volume not unmounted'));
    }
  };
  return mountAll(names).finally(() => mounter.close());
}

export const bindMounted = (store: VolumeStore): VolumeStore => ({
  ...store,
  list: async () =>
    (await store.list()).map((volume) => {
      const path =
        volume.isForeign && mounted.values().find(({ name }) => name === volume.name)?.path;
      return path ? { ...volume, boundTo: volume.boundTo ?? path } : volume;
    }),
});

/** Best effort, because the engine may be down. Its restart ends these mounts too. */
export async function releaseLeftMounts({ engine }: AgentParts, nodeId: string): Promise<void> {
  if (engine === undefined || engine.isUnreachable) return;
  const mounter = new VolumeMounter(() => engine.socketPath, nodeId);
  await mounter.releaseAll().catch(() => {});
  mounter.close();
}
