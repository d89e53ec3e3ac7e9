import { printable } from '../../../base/printable.ts';
import type { SwarmApi } from '../../../cli/client/swarm-api.ts';
import { CliError } from '../../../cli/error.ts';
import type { DeployOptions } from '../../../cli/stack/deploy.ts';
import type { DeployLock } from '../../../cli/stack/deploy-lock.ts';
import type { Fleet } from '../../../model/fleets/fleet.ts';
import type { SwarmSnapshot } from './snapshot.ts';

/** What the deployments of a fleet's sites share. */
export interface SiteContext {
  readonly api: SwarmApi;
  readonly fleet: Pick<Fleet, 'name' | 'key'>;
  readonly snapshot: SwarmSnapshot;
  readonly lock: DeployLock | undefined;
  readonly options: DeployOptions;
  /** Prints a line of progress about a site. */
  readonly say: (site: string, line: string) => void;
}

/** Many sites are deployed at a time, so each prints only its failures and what keeps it waiting. */
export function createContext(
  api: SwarmApi,
  fleet: SiteContext['fleet'],
  snapshot: SwarmSnapshot,
  lock: DeployLock | undefined,
  options: DeployOptions,
): SiteContext {
  const { waiting } = options;
  const signal = AbortSignal.any([waiting.signal, ...(lock ? [lock.signal] : [])]);
  const notify = (line: string) => waiting.notify?.(printable(line));
  const quiet = {
    ...waiting,
    signal,
    print: () => {},
    notify,
    onStalled: notify,
    ignoresClosedPorts: true,
  };
  return {
    api,
    fleet,
    snapshot,
    lock,
    options: { ...options, waiting: quiet, print: () => {} },
    say: (site, line) => waiting.print(printable(`${site}: ${line}`)),
  };
}

/** Returns the error's message if it is about the site. Any other error, such as a lost connection, ends the command. */
export function readSiteError(error: unknown, { options }: SiteContext): string {
  options.waiting.signal.throwIfAborted();
  if (error instanceof CliError && ['CLI_SPEC', 'CLI_REFUSED'].includes(error.code))
    return error.message;
  throw error;
}
