import pMap from 'p-map';
import { groupBy } from '../../../base/collections.ts';
import { compareNames } from '../../../base/compare-names.ts';
import { listSome } from '../../../base/list-some.ts';
import { CliError, specError } from '../../../cli/error.ts';
import { NAMED_SITES_MAX } from './fleet-api.ts';

/** Sites that are checked at a time. This hides the latency of a remote manager. */
const CHECKS_MAX = 8;
const ERRORS_SHOWN_MAX = 5;

/** Runs `work` for all sites, and reports their errors together, so that one run shows what each site lacks. */
export async function forEachSite<Site extends { readonly name: string }, Result>(
  sites: readonly Site[],
  work: (site: Site) => Promise<Result>,
): Promise<Result[]> {
  const failures: { site: string; message: string }[] = [];
  const results = await pMap(
    sites,
    (site) =>
      work(site).catch((error) => {
        if (!(error instanceof CliError) || !['CLI_SPEC', 'CLI_REFUSED'].includes(error.code))
          throw error;
        failures.push({ site: site.name, message: error.message });
      }),
    { concurrency: CHECKS_MAX },
  );
  if (failures.length === 0) return results as Result[];
  failures.sort((a, b) => compareNames(a.site, b.site));
  const lines = Array.from(
    groupBy(failures, ({ message }) => message),
    ([message, group]) => {
      const names = listSome(
        group.map(({ site }) => site),
        NAMED_SITES_MAX,
      );
      return `${group.length > 1 ? 'sites' : 'site'} ${names}: ${message}`;
    },
  );
  const shown = lines.slice(0, ERRORS_SHOWN_MAX);
  if (failures.length === 1 || lines.length === 1) throw specError('', `${shown[0]}`);
  throw new SiteErrors(shown, failures.length);
}

/** Has a line for each of the first errors, which the command prints before this summary. */
export class SiteErrors extends CliError {
  readonly lines: readonly string[];

  constructor(lines: readonly string[], count: number) {
    super({ code: 'CLI_SPEC' }, `nothing was deployed, because ${count} sites have errors`);
    this.lines = lines;
  }
}
