import * as z from 'zod';
import { type Mount, NAMESPACE_LABEL } from '../../../model/service-model.ts';
import { isAmbiguousVolume } from '../../../model/volumes.ts';
import { failed } from '../../core/runtime-error.ts';
import { type EngineClient, ignoreMissing } from './engine-client.ts';

const volumeJson = z.object({ Labels: z.record(z.string(), z.string()).nullish() });

/** Two stacks can derive the same name for their volumes. The label of the volume says whose it is. @throws RuntimeError */
export async function checkVolumeOwners(client: EngineClient, mounts: readonly Mount[] = []) {
  for (const { source = '', volume } of mounts) {
    const stack = volume?.labels?.[NAMESPACE_LABEL];
    if (stack === undefined || !source.startsWith(`${stack}_`) || !isAmbiguousVolume(source))
      continue;
    const path = `/volumes/${encodeURIComponent(source)}`;
    const found = await client.call(volumeJson, { path }).catch(ignoreMissing);
    const owner = found?.Labels?.[NAMESPACE_LABEL] ?? stack;
    if (owner !== stack && source.startsWith(`${owner}_`))
      throw failed(
        `volume ${source} belongs to stack ${owner}: rename it in the file of ${stack}, or declare it as external`,
      );
  }
}
