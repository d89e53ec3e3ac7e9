/** Reads what a user would conclude from each of Shoal's reports. */
import {
  fullNameOf,
  NODES,
  type NodeName,
  type ServiceName,
  type Site,
  type Stack,
  siteOf,
} from './names.ts';
import type { Claim, Period, Release } from './observations.ts';

type Statement = Omit<Claim, keyof Period>;
type Deployed = Pick<Release, 'service' | 'version'>;

interface ServiceJson {
  readonly Spec: { readonly TaskTemplate: { readonly ContainerSpec: { readonly Env: string[] } } };
  readonly Behind?: readonly { readonly Node: NodeName }[];
}

const listNamed = (text: string) => NODES.filter((node) => text.includes(node));

/** A report on an instance says nothing about the other sites. */
const listForeign = ({ site }: Stack) => NODES.filter((node) => site && siteOf(node) !== site);

/** Drops the progress lines that a later one has replaced. */
function dropProgress(output: string): string {
  const lines = output.split('\n');
  const isProgress = (line: string) => /^\S+: \d+\/\d+ running/.test(line);
  const last = lines.findLastIndex(isProgress);
  return lines.filter((line, index) => index === last || !isProgress(line)).join('\n');
}

/** For a command that has exited with 0. */
export const claimOfWait = ({ service, version }: Deployed, output: string): Statement => ({
  source: '--wait',
  service,
  runs: version,
  isServed: true,
  exceptions: listNamed(dropProgress(output)),
});

/** For a rollout that has exited with 0. Its last word is the table, whose rows either name nodes or concern the site. */
export function claimOfRollout({ service, version }: Deployed, output: string): Statement {
  const rows = output.slice(output.search(/^SITE +RELEASE/m)).split('\n');
  const isExcepted = (node: NodeName) => {
    const row = rows.find((one) => one.startsWith(`${siteOf(node)} `)) ?? '';
    const named = listNamed(row);
    return named.length > 0 ? named.includes(node) : /^\S+ +\S+ +(?!serving)\S/.test(row);
  };
  const exceptions = NODES.filter(isExcepted);
  return { source: 'the rollout', service, runs: version, isServed: true, exceptions };
}

export interface SiteJson {
  readonly site: Site;
  readonly state: string;
  readonly offlineNodes: readonly NodeName[];
}

/** A site that is said to be serving runs its instance's spec. */
export function claimOfSite(stack: Stack, runs: string, sites: readonly SiteJson[]): Statement {
  const { state, offlineNodes = [] } = sites.find(({ site }) => site === stack.site) ?? {};
  return {
    source: 'stack sites',
    service: stack.service,
    exceptions: [...listForeign(stack), ...offlineNodes],
    ...(state === 'serving' && { runs, isServed: true }),
  };
}

export function claimOfService(stack: Stack, { Spec, Behind = [] }: ServiceJson) {
  const variable = Spec.TaskTemplate.ContainerSpec.Env.find((one) => one.startsWith('VERSION='));
  const runs = variable?.slice('VERSION='.length) ?? '';
  const behind = Behind.map(({ Node }) => Node);
  return {
    source: 'service inspect',
    service: stack.service,
    runs,
    exceptions: [...behind, ...listForeign(stack)],
    behind,
  } satisfies Statement;
}

/** Reads the screen of `status --brief --check`. A node counts as named if it shares a line with the service. */
export function claimOfStatus(
  stack: Stack,
  runs: string,
  { code, stdout }: { readonly code: number | null; readonly stdout: string },
): Statement {
  const own = stdout.split('\n').filter((line) => line.includes(fullNameOf(stack)));
  const exceptions = [...listNamed(own.join('\n')), ...listForeign(stack)];
  return { source: 'status', service: stack.service, runs, isServed: code === 0, exceptions };
}

/** @param versions Those that the user has deployed, in order. */
export function claimOfHistory(
  service: ServiceName,
  versions: readonly string[],
  releases: readonly { readonly number: number; readonly outcome: string }[],
): Statement {
  const [newest] = releases.toSorted((a, b) => b.number - a.number);
  const statement = {
    source: 'stack history',
    service,
    exceptions: listNamed(JSON.stringify(newest)),
  };
  if (newest?.outcome === 'succeeded') return { ...statement, runs: versions.at(-1) ?? '' };
  // Deploying the version that a rollback has restored changes nothing, and adds no release.
  const withdrawn = [...new Set(versions)].at(-1) ?? '';
  return newest?.outcome === 'rolled-back' ? { ...statement, withdrawn } : statement;
}
