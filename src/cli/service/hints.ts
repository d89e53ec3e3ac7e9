/** Hints at beginners' mistakes while `service create`, `update` and `scale` wait. */
import { printable } from '../../base/printable.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { ignoreCliError } from '../error.ts';

/** A wrong image or constraint does not end the wait, because the user may still supply the image or the node. */
export function explainWaitOnce(timeoutSeconds: number): () => void {
  let isExplained = false;
  return () => {
    if (!isExplained)
      console.error(
        `note: waiting up to ${timeoutSeconds / 60} minutes; Ctrl-C ends the wait, but not the deployment`,
      );
    isExplained = true;
  };
}

/** Reversed ports become a problem only after a while, because a program that starts slowly looks the same. */
export async function describeMissingListener(
  api: SwarmApi,
  ref: string,
): Promise<string | undefined> {
  const service = await api.service(ref).catch(ignoreCliError);
  if (!service?.Endpoint?.Ports?.length) return undefined;
  const overview = await api.overview().catch(ignoreCliError);
  if (!overview?.services.some(({ id, isDeaf }) => id === service.ID && isDeaf)) return undefined;
  return printable(
    `note: ${service.Spec.Name} is not listening on its target port yet (the second in --publish 8080:80); if that lasts, 'shoal status' has the fix`,
  );
}
