/** `stack logs`: the logs of a stack's or a fleet's services, which the manager merges into one stream. */
import { compareNames } from '../../base/compare-names.ts';
import { listSome } from '../../base/list-some.ts';
import { slugOf } from '../../model/fleets/names.ts';
import { readLabel } from '../../model/labels.ts';
import { NAMESPACE_LABEL } from '../../model/service-model.ts';
import { LOG_SERVICES_MAX } from '../../model/task-process.ts';
import type { ServiceJson } from '../client/docker-json.ts';
import { SwarmApi } from '../client/swarm-api.ts';
import type { ShoalCommand } from '../command-tree.ts';
import { refusedWith, usage } from '../error.ts';
import { addOptions, createAgentClient, type FlagValues, repeatable } from '../flags.ts';
import { checkLogFlags, LOG_FLAGS, printLogs } from '../service/logs.ts';

/** Logs cross the sites' links, which may be slow or metered, so more sites than this must be named. */
export const UNNAMED_SITES_MAX = 20;
const LISTED_MAX = 10;

const FLAGS = [
  ...LOG_FLAGS,
  repeatable('--site <value>', 'of a fleet, show only this site'),
] as const;

type Service = Pick<ServiceJson, 'Spec'>;

const labelsOf = ({ Spec }: Service) => Spec.Labels ?? {};
const siteOf = (service: Service) => readLabel('shoal.site', labelsOf(service))?.value;
const nameInFile = (service: Service) =>
  service.Spec.Name.slice(`${labelsOf(service)[NAMESPACE_LABEL]}_`.length);
const listOnce = (words: readonly string[]) =>
  listSome([...new Set(words)].sort(compareNames), LISTED_MAX);

/**
 * @param names Names in the compose file, or full names. Without any, all services are selected.
 * @throws CliError if a name or a site does not exist, or the selection is too large.
 */
export function selectServices<One extends Service>(
  all: readonly One[],
  stack: string,
  names: readonly string[],
  sites: readonly string[],
): One[] {
  const own = all.filter((one) =>
    [NAMESPACE_LABEL, 'shoal.fleet'].some((label) => labelsOf(one)[label] === stack),
  );
  if (own.length === 0) throw refusedWith(404, `nothing found in stack: ${stack}`);
  const known = own.flatMap((one) => siteOf(one) ?? []);
  if (sites.length > 0 && known.length === 0)
    throw usage(`${stack} is not a fleet, so it has no sites: omit --site`);
  const isAt = (one: One, site: string) => slugOf(siteOf(one) ?? '') === slugOf(site);
  for (const site of sites)
    if (!own.some((one) => isAt(one, site)))
      throw refusedWith(404, `${stack} has no site ${site}: its sites are ${listOnce(known)}`);
  const local = own.filter((one) => sites.length === 0 || sites.some((site) => isAt(one, site)));

  const isNamed = (one: One, name: string) => [one.Spec.Name, nameInFile(one)].includes(name);
  for (const name of names)
    if (!local.some((one) => isNamed(one, name)))
      throw refusedWith(
        404,
        `${stack} has no service ${name}: its services are ${listOnce(local.map(nameInFile))}`,
      );
  const selected = local.filter(
    (one) => names.length === 0 || names.some((name) => isNamed(one, name)),
  );
  const { size } = new Set(selected.map(siteOf));
  if (sites.length === 0 && size > UNNAMED_SITES_MAX)
    throw usage(`${stack} runs at ${size} sites: select some with --site`);
  if (selected.length > LOG_SERVICES_MAX)
    throw usage(
      `one command shows the logs of at most ${LOG_SERVICES_MAX} services, not ${selected.length}: name some`,
    );
  return selected;
}

async function showLogs(stack: string, names: readonly string[], flags: FlagValues<typeof FLAGS>) {
  checkLogFlags(flags);
  const api = new SwarmApi(createAgentClient(flags));
  const services = selectServices(await api.services(undefined), stack, names, flags.site ?? []);
  const path = `/shoal/v1/service-logs?services=${services.map(({ ID }) => ID)}&`;
  await printLogs(api, path, services, flags);
}

export function addStackLogsCommand(stack: ShoalCommand): void {
  addOptions(stack.command('logs'), FLAGS)
    .argument('<stack>', 'name of a stack or a fleet')
    .argument('[service...]', "names without the stack's prefix (default: all services)")
    .description('Fetch the logs of the services of a stack')
    .examples('shoal stack logs --tail 20 shop', 'shoal stack logs -f --site berlin shop web')
    .agentAction(showLogs);
}
