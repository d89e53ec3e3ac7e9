import type { AgentClient } from '../../../cli/client/agent-client.ts';
import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { formatTable, printJson } from '../../../cli/output.ts';
import { listWords } from '../../../health/problems/core/words.ts';
import type { RouteStatus } from '../wire/route-status.ts';

export const fetchRoutes = (client: AgentClient): Promise<RouteStatus[]> =>
  client.call('GET', '/shoal/v1/https/routes');

export const urlOf = ({ scheme, host, path }: RouteStatus) =>
  `${scheme}://${host}${path === '/' ? '' : path}`;

export function describeRoute({ state, reason }: RouteStatus): string {
  const words = {
    served: 'served',
    changing: 'changing',
    uncertified: 'waiting for a certificate',
    unserved: 'not served',
  };
  return reason === undefined ? words[state] : `${words[state]}: ${reason}`;
}

/** Describes one route that is not served yet, if possible one with a fault, and counts the others. */
export function describeOpenRoutes(routes: readonly RouteStatus[]): string | undefined {
  const open = routes.filter(({ state }) => state !== 'served');
  const shown = open.find(({ state, reason }) => state !== 'changing' && reason) ?? open[0];
  if (shown === undefined) return undefined;
  const count = routes.length > 1 ? ` (${routes.length - open.length}/${routes.length} ready)` : '';
  return `${urlOf(shown)}: ${describeRoute(shown)}${count}`;
}

function describeAccess({ allowFrom, auth, trustedProxies }: RouteStatus): string {
  const parts = [
    allowFrom && `from ${listWords(allowFrom) || 'no address'}`,
    auth && `password (${auth})`,
    trustedProxies && `behind ${listWords(trustedProxies)}`,
  ];
  return parts.filter(Boolean).join('; ');
}

export function formatRoutes(routes: readonly RouteStatus[]): string {
  const hasAccess = routes.some(describeAccess);
  return formatTable(
    ['URL', 'SERVICE', 'CERTIFICATE', ...(hasAccess ? ['ACCESS'] : []), 'STATE'],
    routes.map((one) => [
      urlOf(one),
      one.redirectTo === undefined
        ? `${one.service}:${one.port}${one.protocol ? `/${one.protocol}` : ''}`
        : `redirect to ${one.redirectTo}`,
      one.certificate,
      ...(hasAccess ? [describeAccess(one) || 'open'] : []),
      describeRoute(one),
    ]),
  );
}

export function addRoutesCommand(https: ShoalCommand): void {
  https
    .command('routes')
    .description('List the hostnames with their services, and whether they are served')
    .option('--json', 'print JSON')
    .notes('The label shoal.http.host routes a name to a service.')
    .examples(
      'shoal service update --label-add shoal.http.host=shop.example.org web',
      'shoal https routes',
    )
    .agentAction(async (flags: SocketFlags<'json'>) => {
      const routes = await fetchRoutes(createAgentClient(flags));
      if (flags.json) printJson(routes);
      else console.log(formatRoutes(routes));
    });
}
