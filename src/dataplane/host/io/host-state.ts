import { setTimeout as delay } from 'node:timers/promises';
import { addCount, setOrDelete } from '../../../base/collections.ts';
import type { Logger } from '../../../base/logger.ts';
import type { ItemStatus } from '../../../model/listings.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { createProblem } from '../../../model/problem-texts.ts';
import { lockNamespace, SysError, withNetlink } from '../../io/index.ts';
import {
  describeItem,
  type HostItem,
  type ItemKind,
  identifyItem,
  isShoalLink,
  itemName,
  type LinkItem,
  outlivesLinks,
  type Topic,
} from '../core/items.ts';
import { isContested, Wanted, type WantedEntry } from '../core/wanted.ts';
import { type HostEvent, watchHost } from './events.ts';
import { legacyLayout } from './iptables.ts';
import { type HostReader, type ItemMemory, KernelItems } from './kernel-items.ts';
import { HostRecord } from './record.ts';

/** Events come in bursts, and Shoal's own changes cause some. */
const EVENT_DELAY_MS = 100;
/** The script of a shaper deletes a link's qdisc and then adds its own, which fails if Shoal was faster. */
const QDISC_DELAY_MS = 500;
/** New routes other than default ones cause no event, and scripts add those of a rule's table after the rule. */
const RULE_ROUTES_DELAY_MS = 1000;
const REREAD_DELAY_MS = 10_000;
/** The sweep finds what no event announces, such as most sysctls. One costs as much CPU time as ten seconds at rest. */
const SWEEP_INTERVAL_MS = 300_000;
/** A node with many tasks looks at their links in turn. */
const SWEEP_LINKS_MAX = 64;
const GENERAL_TOPICS: readonly Topic[] = ['links', 'rules', 'tables', 'chains', 'sysctls'];
const FIREWALL_TOPICS: readonly Topic[] = ['tables', 'chains'];
/** One log line names at most this many items, and so does the list of problems. */
const NAMED_MAX = 8;

/** Computes an owner's items from what else the host has. */
type Derive = (kernel: HostReader) => Promise<readonly HostItem[]>;

interface Follower {
  readonly topics: readonly Topic[];
  readonly derive: Derive;
}

/**
 * Owns all that Shoal puts into the host's network namespace (ADR 42). Parts of the data process declare items. This
 * class applies them, and applies them again when an event or a sweep shows that another program has undone one.
 *
 * One reconciliation runs at a time, in this order:
 *
 * 1. Owners that `follow` the host derive their items again.
 * 2. The due items are compared with the kernel and applied, each after those that it requires.
 * 3. Items that are no longer wanted are removed. They go last, so that a replacement leaves no gap.
 *
 * An item that outlives Shoal's links is recorded on disk before it is applied, and until it is removed. So a crash at
 * any step leaves nothing that the next process does not know of.
 */
export class HostState {
  /** Repairs by kind of item. */
  readonly repairs = new Map<ItemKind, number>();
  readonly #log: Logger;
  readonly #record: HostRecord;
  readonly #wanted = new Wanted();
  readonly #followers = new Map<string, Follower>();
  /** The items of these owners must be derived again. */
  readonly #stale = new Set<string>();
  /** Items to remove, by owner. */
  readonly #unwanted: [owner: string, items: HostItem[]][] = [];
  /** The recorded items of these owners are still those of the previous process. */
  readonly #inherited: Set<string>;
  readonly #memory: ItemMemory = {
    tables: new Map(),
    listings: new Map(),
    linkNames: new Map(),
    qdiscs: new Map(),
  };
  readonly #limitations = new Map<string, DetectedProblem>();
  readonly #recreating = new Set<WantedEntry>();
  readonly #stops: (() => void)[] = [];
  #running: Promise<void> = Promise.resolve();
  /** Callers share this reconciliation until it begins. */
  #queued: Promise<void> | undefined;
  #paused: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #rulesTimer: NodeJS.Timeout | undefined;
  #timerAtMs = Number.POSITIVE_INFINITY;
  #sweptLinks = 0;
  #hasFirewallTool = true;
  #isWatching = false;

  /** Applies what is declared, and repairs nothing before `watch`. */
  constructor(dataDir: string, log: Logger) {
    this.#log = log;
    this.#record = new HostRecord(dataDir, log);
    this.#inherited = new Set(this.#record.items.keys());
  }

  /** Starts to repair. Of several agents in one namespace only the first does, or they would fight. */
  async watch(): Promise<void> {
    const lock = await lockNamespace('shoal-host-state');
    if (lock === undefined) return;
    this.#isWatching = true;
    const sweeps = setInterval(() => this.#sweep(), SWEEP_INTERVAL_MS).unref();
    this.#stops.push(
      () => lock.close(),
      () => clearInterval(sweeps),
      watchHost((event) => this.#onEvent(event)),
    );
  }

  /**
   * Replaces an owner's items, which are applied in their order. Those that it no longer wants are removed, last first.
   * An owner's name is a noun for users, followed by a colon and an id if there is one for each task or attachment.
   *
   * @returns The reason of the first item that could not be applied; it is tried again. Never rejects.
   */
  want(owner: string, items: readonly HostItem[]): Promise<string | undefined> {
    this.#followers.delete(owner);
    this.#set(owner, items);
    return this.#outcome(owner);
  }

  /**
   * Declares items that depend on the host, and returns what `want` returns. `derive` runs again after events of these
   * topics.
   */
  follow(owner: string, topics: readonly Topic[], derive: Derive): Promise<string | undefined> {
    this.#followers.set(owner, { topics, derive });
    this.#stale.add(owner);
    return this.#outcome(owner);
  }

  /** Stops looking after an owner's items, and leaves them in place. */
  release(owner: string): void {
    this.#followers.delete(owner);
    this.#wanted.set(owner, []);
  }

  /** Returns the items that outlive links, which this process or an earlier one has applied for an owner. */
  recorded(owner: string): readonly HostItem[] {
    return this.#record.items.get(owner) ?? [];
  }

  /** Returns what the last reconciliation found out about an owner's items. */
  entries(owner: string): readonly Readonly<WantedEntry>[] {
    return this.#wanted.entries(owner);
  }

  /** Removes items that no owner wants, such as those that an earlier process has left. */
  discard(items: readonly HostItem[]): Promise<void> {
    this.#unwanted.push(['', [...items]]);
    return this.#reconcile();
  }

  /** Compares all items with the kernel, and returns their states. */
  async list(): Promise<ItemStatus[]> {
    this.#touchAll();
    await this.#reconcile();
    return this.#wanted.entries().map((entry) => ({
      owner: entry.owner.replace(/:.*/, ''),
      isOfTask: entry.owner.includes(':'),
      kind: entry.item.kind,
      name: describeItem(entry.item),
      state: entry.state === 'present' ? 'present' : 'missing',
      repairs: entry.repairs,
      isContested: isContested(entry, performance.now()),
      ...(entry.error !== undefined && { error: entry.error }),
    }));
  }

  /** Sets or clears the reason why an owner cannot declare all that it needs on this host. */
  setLimitation(owner: string, problem: DetectedProblem | undefined): void {
    setOrDelete(this.#limitations, owner, problem);
  }

  /**
   * Derives and applies the firewall's items again, because a tool was installed or removed.
   *
   * @param hasTool If false, failed tables and chains are neither logged nor listed as problems: the caller reports that once.
   */
  onToolsChanged(hasTool: boolean): void {
    this.#hasFirewallTool = hasTool;
    if (hasTool) for (const topic of FIREWALL_TOPICS) this.#wanted.forgetFailures(topic);
    this.#onEvent({ kind: 'firewall' });
  }

  /** Returns a problem for each item that cannot be kept in place, and the owners' limitations. */
  problems(): { owner: string; problem: DetectedProblem }[] {
    const nowMs = performance.now();
    const problems = this.#wanted.entries().flatMap((entry) => {
      const { owner, name, error, missingTool, isOutdated = false } = entry;
      if (this.#isCoveredByGap(entry)) return [];
      if (error === undefined && !isContested(entry, nowMs)) return [];
      const problem =
        error === undefined
          ? createProblem('host_state/contested', { name, owner })
          : createProblem('host_state/missing', { name, owner, error, missingTool, isOutdated });
      return { owner, problem };
    });
    const limitations = Array.from(this.#limitations, ([owner, problem]) => ({ owner, problem }));
    return [...problems.slice(0, NAMED_MAX), ...limitations];
  }

  /**
   * Suspends reconciliation after the current item, because forking a firewall tool blocks this thread.
   * @returns The function that resumes it before `timeoutMs` have passed.
   */
  pause(timeoutMs: number): () => void {
    const resumed = new AbortController();
    this.#paused = delay(timeoutMs, undefined, { signal: resumed.signal }).catch(() => {});
    return () => resumed.abort();
  }

  /** Stops repairing. Items stay, unless they are dropped afterwards. */
  stop(): void {
    this.#isWatching = false;
    for (const stop of this.#stops.splice(0)) stop();
    clearTimeout(this.#timer);
  }

  /** @param forget Removes all items, also the recorded ones of an earlier process. */
  async close(forget: boolean): Promise<void> {
    this.stop();
    this.#followers.clear();
    await this.#running;
    if (!forget) return;
    const owners = [...this.#record.items.keys(), ...this.#wanted.entries().map((e) => e.owner)];
    for (const owner of [...new Set(owners)].reverse()) this.#set(owner, []);
    await this.#reconcile();
  }

  #set(owner: string, items: readonly HostItem[]): void {
    const dropped = this.#wanted.set(owner, items);
    if (this.#inherited.delete(owner)) {
      const names = new Set(items.map(itemName));
      const former = this.recorded(owner).filter((one) => !names.has(itemName(one)));
      dropped.push(...former.reverse());
    }
    if (dropped.length > 0) this.#unwanted.push([owner, dropped]);
    // Dropped items stay recorded until they are removed.
    this.#record.set(owner, [...dropped.toReversed(), ...items].filter(outlivesLinks));
  }

  async #outcome(owner: string): Promise<string | undefined> {
    await this.#reconcile();
    return this.#wanted.entries(owner).find(({ error }) => error !== undefined)?.error;
  }

  #onEvent(event: HostEvent): void {
    if (event.kind === 'lost') this.#touchAll();
    else if (event.kind === 'firewall') {
      this.#memory.listings.clear();
      this.#touch(FIREWALL_TOPICS);
    } else if (event.kind === 'qdisc') {
      const name = this.#memory.linkNames.get(event.index);
      if (name === undefined) return;
      if (!isShoalLink(name)) this.#memory.qdiscs.set(name, event.qdisc);
      setTimeout(() => this.#touch([`link ${name}`]), QDISC_DELAY_MS).unref();
    } else if (event.kind === 'rules') {
      this.#touch(['rules']);
      this.#rulesTimer ??= setTimeout(() => this.#touch(['rules']), RULE_ROUTES_DELAY_MS).unref();
      this.#rulesTimer.refresh();
    } else if (event.kind !== 'link') this.#touch([event.kind]);
    else {
      const names = [event.name ?? [], this.#memory.linkNames.get(event.index) ?? []].flat();
      // The items of a renamed link are looked at under its old name.
      if (event.name !== undefined) this.#memory.linkNames.delete(event.index);
      const isOwn = names.some(isShoalLink);
      const topics = names.map((name) => `link ${name}` as const);
      this.#touch(isOwn || event.isPart ? topics : [...topics, 'links']);
    }
  }

  #sweep(): void {
    // A change that keeps the size of a legacy table causes no event.
    if (legacyLayout() !== '') this.#memory.listings.clear();
    const links = this.#wanted.topics().filter((topic) => topic.startsWith('link '));
    if (this.#sweptLinks >= links.length) this.#sweptLinks = 0;
    this.#touch([...GENERAL_TOPICS, ...links.splice(this.#sweptLinks, SWEEP_LINKS_MAX)]);
    this.#sweptLinks += SWEEP_LINKS_MAX;
  }

  #touchAll(): void {
    this.#memory.listings.clear();
    this.#touch([...GENERAL_TOPICS, ...this.#wanted.topics()]);
  }

  #touch(topics: readonly Topic[]): void {
    const isWanted = topics.filter((topic) => this.#wanted.touch(topic)).length > 0;
    for (const [owner, follower] of this.#followers)
      if (follower.topics.some((topic) => topics.includes(topic))) this.#stale.add(owner);
    if (isWanted || this.#stale.size > 0) this.#reconcileAt(performance.now() + EVENT_DELAY_MS);
  }

  #reconcileAt(atMs: number): void {
    if (!this.#isWatching || atMs >= this.#timerAtMs) return;
    clearTimeout(this.#timer);
    this.#timerAtMs = atMs;
    const delayMs = Math.max(0, atMs - performance.now());
    this.#timer = setTimeout(() => {
      this.#timerAtMs = Number.POSITIVE_INFINITY;
      void this.#reconcile();
    }, delayMs).unref();
  }

  /** Resolves after a reconciliation that began after the call. */
  #reconcile(): Promise<void> {
    this.#queued ??= this.#running.then(async () => {
      if (this.#paused) await this.#paused;
      this.#queued = undefined;
      if (!this.#isWatching) this.#memory.listings.clear();
      await withNetlink(undefined, (netlink) =>
        this.#reconcileWith(new KernelItems(netlink, this.#memory)),
      ).catch((error: Error) => this.#onUnreadable(error));
      this.#reconcileAt(this.#wanted.nextDeadlineMs());
    });
    this.#running = this.#queued;
    return this.#queued;
  }

  async #reconcileWith(kernel: KernelItems): Promise<void> {
    for (const owner of [...this.#stale]) {
      this.#stale.delete(owner);
      const items = await this.#followers
        .get(owner)
        ?.derive(kernel)
        .catch((error: Error) => {
          this.#stale.add(owner);
          this.#onUnreadable(error);
        });
      // A `follow` during the wait has queued its own derivation. The earlier caller still relies on these items.
      if (items !== undefined && this.#followers.has(owner)) this.#set(owner, items);
    }
    // New items come first, so that one which replaces another leaves no gap.
    const unwanted = this.#unwanted.splice(0);
    const repaired: string[] = [];
    for (const entry of this.#wanted.takeDue(performance.now()))
      try {
        if (this.#paused) await this.#paused;
        if ((await this.#reconcileEntry(kernel, entry)) === 'repaired') repaired.push(entry.name);
      } catch (error) {
        this.#onFailure(entry, error as Error);
      }
    this.#logRepairs(repaired);
    for (const [owner, items] of unwanted) await this.#remove(kernel, owner, items);
  }

  async #remove(kernel: KernelItems, owner: string, items: readonly HostItem[]): Promise<void> {
    const wanted = () => this.#wanted.entries(owner).map(({ item }) => item);
    // An item may have been declared again meanwhile.
    const names = new Set(wanted().map(identifyItem));
    for (const item of items.filter((one) => !names.has(identifyItem(one))))
      await kernel
        .remove(item)
        .catch(({ message }: Error) =>
          this.#log.warn({ item: itemName(item), error: message }, 'host state not removed'),
        );
    this.#record.set(owner, wanted().filter(outlivesLinks));
  }

  async #reconcileEntry(kernel: KernelItems, entry: WantedEntry): Promise<'repaired' | undefined> {
    const { item } = entry;
    if (this.#recreating.has(entry)) return;
    const isPresent = await kernel.isPresent(item);
    // A declaration during the wait has queued another reconciliation.
    if (!this.#wanted.isWanted(entry) || JSON.stringify(entry.item) !== JSON.stringify(item))
      return;
    const isOutdated = !isPresent && kernel.isOutdated(item);
    const step = this.#wanted.compare(entry, isPresent, performance.now(), isOutdated);
    if (step === 'withdraw') await kernel.remove(item);
    if (step !== 'apply') return;
    // The link's own item, or its owner, follows a link that is gone. Its return is an event.
    if ('link' in item && (await kernel.link(item.link)) === undefined) return;
    if (item.kind === 'link' && item.recreate && (await kernel.link(item.name)) === undefined)
      return void this.#recreate(entry, item.recreate);
    await kernel.apply(item);
    return this.#countRepair(entry) ? 'repaired' : undefined;
  }

  async #recreate(entry: WantedEntry, recreate: NonNullable<LinkItem['recreate']>): Promise<void> {
    this.#recreating.add(entry);
    try {
      const isNeeded = await recreate();
      if (this.#wanted.isWanted(entry)) {
        if (!isNeeded) this.release(entry.owner);
        else if (this.#countRepair(entry)) this.#logRepairs([entry.name]);
      }
    } catch (error) {
      this.#onFailure(entry, error as Error);
    }
    this.#recreating.delete(entry);
    this.#wanted.retry(entry.owner);
    this.#reconcileAt(performance.now());
  }

  /** @returns Whether applying the item was a repair. */
  #countRepair(entry: WantedEntry): boolean {
    const outcome = this.#wanted.applied(entry, performance.now());
    if (outcome === 'set') return false;
    if (outcome === 'fight') this.#log.warn({ item: entry.name }, 'host state keeps being undone');
    addCount(this.repairs, entry.item.kind);
    return true;
  }

  #logRepairs(names: readonly string[]): void {
    const items = names.slice(0, NAMED_MAX);
    if (items.length > 0) this.#log.info({ items, count: names.length }, 'host state restored');
  }

  #onUnreadable({ message }: Error): void {
    this.#log.warn({ error: message }, 'host state not read');
    this.#reconcileAt(performance.now() + REREAD_DELAY_MS);
  }

  #isCoveredByGap({ item }: WantedEntry): boolean {
    return !this.#hasFirewallTool && (item.kind === 'table' || item.kind === 'chain');
  }

  #onFailure(entry: WantedEntry, error: Error): void {
    const { message } = error;
    const detail = error instanceof SysError ? error.detail : undefined;
    const missingTool = detail?.code === 'LINK_CHANGE_FAILED' ? detail.missingTool : undefined;
    const isNew = this.#wanted.failed(entry, message, performance.now(), missingTool);
    if (isNew && !this.#isCoveredByGap(entry))
      this.#log.warn({ item: entry.name, error: message }, 'host state not applied');
  }
}
