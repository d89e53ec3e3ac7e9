/**
 * The order of a rollout: canaries, then waves, then the offline sites. The caller supplies the deployments.
 *
 * Invariants:
 * - If there are canaries, no other site is written before one has passed and none has failed.
 * - An offline site is written last, because nobody will be watching when it returns. A rollout that stops leaves
 *   nothing for it to run.
 * - Every site that has failed is handed to `withdraw`.
 */

export interface RolloutSite {
  readonly name: string;
  readonly isCanary: boolean;
}

export type SiteOutcome =
  | { readonly kind: 'passed' }
  /** It has been held since the rollout began. */
  | { readonly kind: 'held' }
  | { readonly kind: 'failed'; readonly cause: string }
  /** `isWritten`: it was lost during its update, and may have received the release. */
  | { readonly kind: 'offline'; readonly isWritten: boolean };

/** A rejection ends the rollout, once the sites in progress have settled. */
export interface RolloutEffects<Site> {
  /** Deploys the site and waits for the outcome, unless the site is offline. */
  deploy(site: Site): Promise<SiteOutcome>;
  /** Writes the release, and waits only for what can update now. Returns why that has failed, if it has. */
  assign(site: Site): Promise<string | undefined>;
  /** Returns those of the sites that have failed since they passed. Unless `isLast`, it need not look every time. */
  findRelapses(
    passed: readonly Site[],
    isLast: boolean,
  ): Promise<readonly { readonly site: Site; readonly cause: string }[]>;
  withdraw(site: Site, outcome: SiteOutcome): Promise<void>;
}

export interface RolloutLimits {
  readonly parallel: number;
  /** The rollout stops once more sites than this have failed. */
  readonly failuresMax: number;
}

export interface RolloutResult {
  readonly failures: readonly { readonly site: string; readonly cause: string }[];
  readonly stoppedBy?: 'canary-failed' | 'canary-offline' | 'failures';
}

export async function rollOut<Site extends RolloutSite>(
  sites: readonly Site[],
  { parallel, failuresMax }: RolloutLimits,
  effects: RolloutEffects<Site>,
): Promise<RolloutResult> {
  const failures: { site: string; cause: string }[] = [];
  /** The value says whether the site may have received the release. */
  const offline = new Map<Site, boolean>();
  const passed = new Set<Site>();
  let hasCanaryFailed = false;
  const fail = async (site: Site, cause: string) => {
    failures.push({ site: site.name, cause });
    hasCanaryFailed ||= site.isCanary;
    await effects.withdraw(site, { kind: 'failed', cause });
  };
  const hasFailed = () => hasCanaryFailed || failures.length > failuresMax;
  const review = async (isLast: boolean) => {
    const relapses = passed.size > 0 ? await effects.findRelapses([...passed], isLast) : [];
    const news = relapses.filter(({ site }) => passed.delete(site));
    // All are counted before any is awaited, so that no other site starts meanwhile.
    await drain(news, news.length, ({ site, cause }) => fail(site, cause));
  };
  const deploy = async (site: Site) => {
    await review(false);
    if (hasFailed()) return;
    const outcome = await effects.deploy(site);
    const wasWritten = offline.get(site) === true;
    offline.delete(site);
    if (outcome.kind === 'passed') passed.add(site);
    if (outcome.kind === 'offline') offline.set(site, wasWritten || outcome.isWritten);
    if (outcome.kind === 'failed') await fail(site, outcome.cause);
  };
  const stop = async (stoppedBy: NonNullable<RolloutResult['stoppedBy']>) => {
    for (const [site, isWritten] of offline)
      if (isWritten) await effects.withdraw(site, { kind: 'offline', isWritten });
    return { failures, stoppedBy };
  };

  const canaries = sites.filter(({ isCanary }) => isCanary);
  await drain([...canaries], parallel, deploy, hasFailed);
  if (hasCanaryFailed) return stop('canary-failed');
  if (canaries.length > 0 && passed.size === 0) return stop('canary-offline');

  const others = sites.filter(({ isCanary }) => !isCanary);
  // Until one site has passed, sites go one at a time, so that a broken release reaches as few as the limit allows.
  await drain(others, 1, deploy, () => passed.size > 0 || hasFailed());
  await drain(others, parallel, deploy, hasFailed);
  // Some may have returned meanwhile.
  await drain([...offline.keys()], parallel, deploy, hasFailed);
  await review(true);
  // If every site that was tried has failed, the release is not known to work anywhere.
  if (hasFailed() || (passed.size === 0 && failures.length > 0)) return stop('failures');
  const assign = async (site: Site) => {
    const cause = await effects.assign(site);
    if (cause !== undefined) await fail(site, cause);
  };
  await drain([...offline.keys()], parallel, assign);
  return { failures };
}

/** Takes items off the queue, at most `limit` at a time. After a rejection it starts no more, and awaits the others. */
export async function drain<Item>(
  queue: Item[],
  limit: number,
  work: (item: Item) => Promise<void>,
  isDone: () => boolean = () => false,
): Promise<void> {
  const errors: unknown[] = [];
  const worker = async () => {
    while (queue.length > 0 && errors.length === 0 && !isDone())
      await work(queue.shift() as Item).catch((error) => errors.push(error));
  };
  await Promise.all(Array.from({ length: Math.min(limit, queue.length) }, worker));
  if (errors.length > 0) throw errors[0];
}
