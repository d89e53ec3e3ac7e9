import * as z from 'zod';
import type { RuntimeDescription } from '../../core/runtime.ts';
import { type EngineClient, ignoreStatuses } from './engine-client.ts';

/** The plugin types of a node's description, by the interface that a managed plugin implements. */
const TYPES = new Map([
  ['docker.volumedriver', 'Volume'],
  ['docker.logdriver', 'Log'],
]);

const pluginJson = z.object({
  /** With its tag. For a plugin that was installed with an alias, this is the alias. */
  Name: z.string(),
  Enabled: z.boolean(),
  Config: z.object({ Interface: z.object({ Types: z.array(z.string()).nullish() }) }),
});
/** One malformed entry must not hide the other plugins, or the engine's labels. */
const pluginsJson = z.array(pluginJson.optional().catch(undefined)).catch([]);

/**
 * Lists the enabled volume and log plugins of `docker plugin ls`, which `GET /info` omits. Podman has no such route, and
 * an authorization plugin may forbid it.
 *
 * @throws EngineError
 */
export async function listManagedPlugins(
  client: EngineClient,
): Promise<RuntimeDescription['plugins']> {
  if (await client.isPodman()) return [];
  const listed = await client
    .call(pluginsJson, { path: '/plugins' })
    .catch(ignoreStatuses(403, 404, 501));
  return (listed ?? []).flatMap((plugin) => {
    if (!plugin?.Enabled) return [];
    return (plugin.Config.Interface.Types ?? []).flatMap((versioned) => {
      const type = TYPES.get(versioned.split('/')[0] ?? '');
      return type === undefined ? [] : { type, name: plugin.Name };
    });
  });
}
