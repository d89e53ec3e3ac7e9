// The steps that `shoal node add` and `shoal node upgrade` share.

import { setTimeout as delay } from 'node:timers/promises';
import pMap from 'p-map';
import { FULL_VERSION } from '../base/io/build-info.ts';
import type { SshDestination } from '../cli/client/ssh-words.ts';
import { CliError, unfinished, usage } from '../cli/error.ts';
import { parseDurationFlag, type SocketFlags } from '../cli/flags.ts';
import { exitCodeOfSignal } from '../cli/foreground.ts';
import { formatBytes } from '../cli/terminal/units.ts';
import { counted } from '../health/problems/index.ts';
import { formatWarning } from '../model/warnings.ts';
import {
  choosePackage,
  findLibatomicPackage,
  findPackageNeed,
  type PackageNeed,
  releaseOf,
  suitsHost,
  warnOfPackage,
} from './core/checks.ts';
import { Host } from './host.ts';
import { type Package, packOwnProgram, readPackage } from './package.ts';
import { SetupProgress } from './progress.ts';
import { supplyPackages } from './supply.ts';

export interface RolloutFlags extends SocketFlags<'acceptNewHostKeys' | 'dryRun'> {
  readonly package?: readonly string[];
  readonly timeout: string;
}

type Needs = readonly { host: Host; need: PackageNeed }[];

export const DRY_RUN_END = 'All checks have passed, and nothing was changed.';
const HOSTS_AT_ONCE = 8;
const POLL_MS = 500;

/** One run of a command over many hosts. It collects the obstacles of all of them, so that one run names them all. */
export class Rollout {
  readonly progress = new SetupProgress();
  /** The versions of the packages. Only a node that runs all of them is current whichever it would get. */
  readonly versions: Set<string>;
  /** The version of the packages, without a commit. */
  readonly release: string;
  /** The packages' Node versions. Without `--package` it is this client's, until a package is supplied. */
  readonly nodeVersions: readonly (string | undefined)[];
  readonly #named: readonly Package[];
  readonly #flags: RolloutFlags;
  readonly #timeoutMs: number;
  readonly #obstacles: string[] = [];

  static async open(flags: RolloutFlags): Promise<Rollout> {
    return new Rollout(flags, await Array.fromAsync(flags.package ?? [], readPackage));
  }

  private constructor(flags: RolloutFlags, packages: readonly Package[]) {
    this.#flags = flags;
    this.#timeoutMs = parseDurationFlag('--timeout', flags.timeout, '1s', '24h');
    this.#named = packages;
    const named = this.#named.map(({ version }) => version);
    this.versions = new Set(named.length > 0 ? named : [FULL_VERSION]);
    this.nodeVersions =
      named.length > 0 ? this.#named.map((one) => one.nodeVersion) : [process.versions.node];
    const [release = '', other] = new Set([...this.versions].map(releaseOf));
    if (other !== undefined)
      throw usage(
        `the packages have the versions ${release} and ${other}: use packages of a single version`,
      );
    this.release = release;
    // Each connection logs out in a listener of `exit`, which a deadly signal would not call.
    process.setMaxListeners(0);
    for (const signal of ['SIGINT', 'SIGTERM'] as const)
      process.once(signal, () => {
        this.progress.event('shoal: interrupted: repeat the command to continue');
        process.exit(exitCodeOfSignal(signal));
      });
  }

  /** Notes obstacles, whose sentences lack the subject `name`. */
  object(name: string, obstacles: readonly string[]): void {
    this.#obstacles.push(...obstacles.map((text) => `${name} ${text}`));
  }

  /** Prints the obstacles, and throws if there are any. @param outcome This ends the error's sentence. */
  stopAtObstacles(outcome = 'no host was changed'): void {
    if (this.#obstacles.length === 0) return;
    for (const text of this.#obstacles) this.progress.event(`error: ${text}`);
    throw unfinished(`${counted(this.#obstacles.length, 'problem')}: ${outcome}`);
  }

  /** Works on several hosts at once. A failure becomes an obstacle, and the results are those of the others. */
  async each<Item, Result>(
    items: readonly Item[],
    work: (item: Item) => Promise<Result>,
  ): Promise<Result[]> {
    const results = await pMap(
      items,
      (item) =>
        work(item).then(
          (result) => [result],
          (error) => {
            if (!(error instanceof CliError)) throw error;
            this.#obstacles.push(error.message);
            return [];
          },
        ),
      { concurrency: HOSTS_AT_ONCE },
    );
    this.progress.clear();
    return results.flat() as Result[];
  }

  connect(destination: SshDestination): Promise<Host> {
    const acceptsNew = ['-o', 'StrictHostKeyChecking=accept-new'];
    return Host.survey(destination, { options: this.#flags.acceptNewHostKeys ? acceptsNew : [] });
  }

  /** Returns the kind of package that each host needs, or stops at the obstacles. */
  findNeeds(hosts: readonly Host[]): Needs {
    const needs = hosts.flatMap((host) => {
      const need = findPackageNeed(host.facts, this.release);
      if (Array.isArray(need)) this.object(host.name, need);
      return Array.isArray(need) ? [] : [{ host, need }];
    });
    this.stopAtObstacles();
    return needs;
  }

  /** Returns each host's package, or stops at the obstacles. A build takes minutes, so cheap checks come before. */
  async assignPackages(needs: Needs): Promise<Map<Host, Package>> {
    const own = this.#named.length === 0 && needs.length > 0 ? packOwnProgram() : undefined;
    const supplied = new Map<unknown, Package[]>();
    const say = (line: string) => this.progress.event(line);
    const assigned = new Map<Host, Package>();
    for (const { host, need } of needs) {
      const runnable = own && suitsHost(own, need, host.facts) ? own : undefined;
      const kind = runnable ?? need.fileName;
      if (this.#named.length === 0 && !supplied.has(kind))
        supplied.set(kind, await supplyPackages(need, runnable, say, this.#flags.dryRun));
      const chosen = choosePackage(host.facts, supplied.get(kind) ?? this.#named, this.release);
      if (Array.isArray(chosen)) this.object(host.name, chosen);
      else assigned.set(host, chosen);
    }
    this.stopAtObstacles();
    for (const { version } of assigned.values()) this.versions.add(version);
    return assigned;
  }

  warnOfPackages(assigned: ReadonlyMap<Host, Package>): void {
    const isOwn = this.#named.length === 0;
    const texts = [...assigned.values()].flatMap((one) => warnOfPackage(one, isOwn, Date.now()));
    for (const text of new Set(texts)) this.progress.event(formatWarning(text, 'host_setup'));
    for (const [{ name, facts }, one] of assigned) {
      const library = findLibatomicPackage(facts, one);
      if (library) this.progress.event(`note: ${name} will get ${library}, which Node needs`);
      if (facts.lacksNft) this.progress.event(`note: ${name} will get nftables, which tasks need`);
    }
  }

  /** Uploads and verifies the packages, and installs libatomic and nftables where they are missing. That restarts nothing. */
  async stage(assigned: ReadonlyMap<Host, Package>): Promise<void> {
    if (assigned.size === 0) return;
    this.progress.event(`Uploading to ${counted(assigned.size, 'host')}`);
    let [sentBytes, totalBytes] = [0, 0];
    for (const one of assigned.values()) totalBytes += (await one.pack()).bytes.length;
    await this.each([...assigned], async ([host, one]) => {
      const library = findLibatomicPackage(host.facts, one);
      if (library) await host.installLibrary(library);
      if (host.facts.lacksNft) await host.installNftables();
      await host.stage(one, (bytes) => {
        sentBytes += bytes;
        this.progress.status(`uploaded ${formatBytes(sentBytes)} of ${formatBytes(totalBytes)}`);
      });
      this.progress.event(`${host.name}: has the package, with the right checksum`);
    });
    this.stopAtObstacles(
      'the package was not installed on any host, and the command can be repeated',
    );
  }

  /**
   * Waits until `look` names nothing. An agent that does not answer may be restarting, so its errors count as such a name.
   *
   * @returns What was still named at the time limit.
   */
  async waitFor(look: () => Promise<string | undefined>): Promise<string | undefined> {
    for (const endMs = performance.now() + this.#timeoutMs; ; await delay(POLL_MS)) {
      const obstacle = await look().catch((error) =>
        error instanceof CliError ? error.message : Promise.reject(error),
      );
      if (obstacle === undefined || performance.now() >= endMs) {
        this.progress.clear();
        return obstacle;
      }
      this.progress.status(`waiting: ${obstacle}`);
    }
  }
}
