import { printable } from '../../../base/printable.ts';
import type { SwarmApi } from '../../../cli/client/swarm-api.ts';
import { unfinished } from '../../../cli/error.ts';
import { poll, type WaitOptions } from '../../../cli/stack/wait.ts';
import { describeOpenRoutes, describeRoute, fetchRoutes, urlOf } from './routes.ts';

/** Waits until the host names of these services are served as their labels ask. @throws CliError after the timeout. */
export async function waitForNames(
  api: SwarmApi,
  names: ReadonlySet<string>,
  subject: 'stack' | 'service',
  options: WaitOptions,
): Promise<void> {
  if (names.size === 0) return;
  const served = await poll(
    { ...options, remedy: `the ${subject} is deployed; see 'shoal status'` },
    async () => {
      const routes = (await fetchRoutes(api.client)).filter(({ service }) => names.has(service));
      const lost = routes.find(({ isFinal }) => isFinal);
      if (lost)
        throw unfinished(
          printable(`the ${subject} is deployed, but ${urlOf(lost)} is ${describeRoute(lost)}`),
        );
      const text = describeOpenRoutes(routes);
      return text === undefined ? { text: '', result: routes } : { text };
    },
  );
  for (const route of served) options.print(printable(`${urlOf(route)}: ${describeRoute(route)}`));
}
