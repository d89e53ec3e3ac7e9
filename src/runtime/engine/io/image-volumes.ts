/** Gives a replica a named volume at each `VOLUME` of its image, for which the engine would make a new one for every task. */
import { createHash } from 'node:crypto';
import * as z from 'zod';
import { cleanPath } from '../../../base/paths.ts';
import type { Mount } from '../../../model/service-model.ts';
import { IMAGE_VOLUME_LABEL } from '../../../model/volumes.ts';
import type { RuntimeTask } from '../../core/runtime.ts';
import type { EngineClient } from './engine-client.ts';

const PATH_CHARS_MAX = 64;

const imageJson = z.object({
  Config: z.object({ Volumes: z.record(z.string(), z.unknown()).nullish() }).nullish(),
});

/** The hash tells `/a/b` from `/a-b`. */
function nameVolume(replica: string, path: string): string {
  const hash = createHash('sha256').update(path).digest('hex').slice(0, 6);
  return `${replica}${path.slice(0, PATH_CHARS_MAX).replace(/[^\w.]/g, '-')}-${hash}`;
}

/** @throws EngineError */
export async function mountImageVolumes(
  client: EngineClient,
  task: RuntimeTask,
): Promise<RuntimeTask> {
  const { container, imageVolumes } = task;
  if (imageVolumes === undefined) return task;
  const { Config } = await client.call(imageJson, { path: `/images/${container.image}/json` });
  const { mounts = [] } = container;
  const added = new Set(Object.keys(Config?.Volumes ?? {}).map((path) => cleanPath(`/${path}`)))
    .difference(new Set(mounts.map(({ target }) => cleanPath(target))))
    .values()
    .map(
      (target): Mount => ({
        type: 'volume',
        target,
        source:
          imageVolumes.known.find((one) => one.target === target)?.source ??
          nameVolume(imageVolumes.replica, target),
        volume: { labels: { [IMAGE_VOLUME_LABEL]: imageVolumes.replica } },
      }),
    );
  return { ...task, container: { ...container, mounts: [...mounts, ...added] } };
}
