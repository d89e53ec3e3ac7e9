import { backoffMs } from '../../../base/backoff.ts';
import { MultiMap, setOrDelete } from '../../../base/collections.ts';
import { type HostItem, itemName, type Topic, topicsOf } from './items.ts';

/** A few reloads of a firewall cause fewer repairs of one item than this. */
const FIGHT_REPAIRS = 12;
const FIGHT_WINDOW_MS = 60_000;
/** The delay after a failure, and in a fight, doubles from the first of these to the second. */
const DELAY_MS_MIN = 1000;
const DELAY_MS_MAX = 60_000;

export interface WantedEntry {
  readonly name: string;
  readonly owner: string;
  item: HostItem;
  /**
   * `pending` means that the item was declared or changed, and has not been in place since. Applying it is then no
   * repair.
   */
  state: 'pending' | 'present' | 'missing';
  /** Says why the last attempt to apply the item failed. */
  error: string | undefined;
  /** The tool whose absence has caused `error`. */
  missingTool?: string | undefined;
  /** The item is not present, but an earlier version of it is. */
  isOutdated?: boolean;
  failures: number;
  repairs: number;
  /** Counts the repairs that followed each other within `FIGHT_WINDOW_MS`. */
  streak: number;
  /** The next attempt waits until then. */
  notBeforeMs: number;
}

/** `withdraw`: take the item away, because one that it requires is missing. */
export type ItemStep = 'none' | 'apply' | 'wait' | 'withdraw';

const delayMs = (count: number) => backoffMs(DELAY_MS_MIN, count, DELAY_MS_MAX);

/**
 * Keeps the items of all owners. It decides which of them to compare with the kernel, and what to do about the result.
 *
 *             applied, or found in place      found absent
 *   pending ─────────────────────► present ─────────────► missing
 *      ▲                            │   ▲                    │
 *      └────────────────────────────┘   └────────────────────┘
 *       changed, or an item that it       applied: a repair
 *       requires is not present
 *
 * An item is compared only when it is due: it was declared, an event touched its topic, its delay has ended, or an item
 * that it requires is due. So a host at rest costs little. Failed attempts are repeated at growing intervals, and so
 * are repairs in a fight, when another program keeps undoing the item.
 */
export class Wanted {
  readonly #owners = new Map<string, Map<string, WantedEntry>>();
  readonly #topics = new MultiMap<Topic, WantedEntry>();
  readonly #dirty = new Set<WantedEntry>();
  /** These entries are known not to be in place, and wait for their `notBeforeMs`. */
  readonly #waiting = new Set<WantedEntry>();

  /** Replaces an owner's items. @returns Those that are no longer wanted, last first. */
  set(owner: string, items: readonly HostItem[]): HostItem[] {
    const before = this.#owners.get(owner) ?? new Map<string, WantedEntry>();
    const after = new Map<string, WantedEntry>();
    for (const item of items) {
      const name = itemName(item);
      const entry = before.get(name) ?? this.#add(owner, name, item);
      if (JSON.stringify(entry.item) !== JSON.stringify(item)) {
        Object.assign(entry, { state: 'pending', notBeforeMs: 0 });
        this.#dirty.add(entry);
      }
      entry.item = item;
      after.set(name, entry);
    }
    setOrDelete(this.#owners, owner, after.size === 0 ? undefined : after);
    const dropped = before
      .values()
      .filter(({ name }) => !after.has(name))
      .toArray();
    for (const entry of dropped) this.#forget(entry);
    return dropped.reverse().map(({ item }) => item);
  }

  /** Returns the entries of one owner or of all, in the order of their declaration. */
  entries(owner?: string): WantedEntry[] {
    const owners = owner === undefined ? [...this.#owners.values()] : [this.#owners.get(owner)];
    return owners.flatMap((entries) => [...(entries?.values() ?? [])]);
  }

  isWanted(entry: WantedEntry): boolean {
    return this.#owners.get(entry.owner)?.get(entry.name) === entry;
  }

  /** Makes the items of a topic due. @returns Whether there are any. */
  touch(topic: Topic): boolean {
    for (const entry of this.#topics.get(topic)) this.#dirty.add(entry);
    return this.#topics.has(topic);
  }

  /** Makes all items of an owner due. */
  retry(owner: string): void {
    for (const entry of this.entries(owner)) this.#dirty.add(entry);
  }

  /** Makes the items of a topic due without their backoff, because the cause of their failures may be gone. */
  forgetFailures(topic: Topic): void {
    for (const entry of this.#topics.get(topic))
      if (entry.error !== undefined)
        Object.assign(entry, { error: undefined, failures: 0, notBeforeMs: 0 });
    this.touch(topic);
  }

  topics(): Topic[] {
    return [...this.#topics.keys()];
  }

  /** Returns the entries to compare with the kernel now, each after those that it requires. */
  takeDue(nowMs: number): WantedEntry[] {
    for (const entry of this.#waiting) if (entry.notBeforeMs <= nowMs) this.#dirty.add(entry);
    const owners = new Set(Array.from(this.#dirty, ({ owner }) => owner));
    const due = new Map<string, WantedEntry>();
    for (const entry of [...owners].flatMap((owner) => this.entries(owner))) {
      const followsOne = entry.item.requires?.some((name) => due.has(`${entry.owner} ${name}`));
      if (this.#dirty.has(entry) || followsOne) due.set(`${entry.owner} ${entry.name}`, entry);
    }
    this.#dirty.clear();
    return [...due.values()];
  }

  /**
   * Records what was found. After `apply` the caller reports the outcome with `applied` or `failed`.
   *
   * An outdated item still guards what was applied under it, so that stays. Nothing new is applied under it.
   */
  compare(entry: WantedEntry, isPresent: boolean, nowMs: number, isOutdated = false): ItemStep {
    const siblings = this.#owners.get(entry.owner);
    const lacking = entry.item.requires?.find((name) => {
      const required = siblings?.get(name);
      return required?.state !== 'present' && !(isPresent && required?.isOutdated);
    });
    entry.isOutdated = isOutdated;
    this.#waiting.delete(entry);
    if (lacking !== undefined) {
      // The entry needs no timer: it is due again whenever the required item is.
      Object.assign(entry, { state: 'pending', error: undefined });
      return isPresent ? 'withdraw' : 'wait';
    }
    if (isPresent) {
      Object.assign(entry, { state: 'present', error: undefined, failures: 0 });
      return 'none';
    }
    if (entry.state === 'present') entry.state = 'missing';
    if (nowMs >= entry.notBeforeMs) return 'apply';
    this.#waiting.add(entry);
    return 'wait';
  }

  /** @returns `fight` for the repair with which a fight begins. */
  applied(entry: WantedEntry, nowMs: number): 'set' | 'repair' | 'fight' {
    const isRepair = entry.state === 'missing';
    Object.assign(entry, { state: 'present', error: undefined, failures: 0 });
    if (!isRepair) return 'set';
    entry.repairs += 1;
    entry.streak = nowMs < entry.notBeforeMs + FIGHT_WINDOW_MS ? entry.streak + 1 : 1;
    const excess = entry.streak - FIGHT_REPAIRS;
    entry.notBeforeMs = excess < 0 ? nowMs : nowMs + delayMs(excess);
    return excess === 0 ? 'fight' : 'repair';
  }

  /** @returns Whether the reason is new. */
  failed(entry: WantedEntry, error: string, nowMs: number, missingTool?: string): boolean {
    const isNew = entry.error !== error;
    entry.error = error;
    entry.missingTool = missingTool;
    entry.notBeforeMs = nowMs + delayMs(entry.failures++);
    if (this.isWanted(entry)) this.#waiting.add(entry);
    return isNew;
  }

  nextDeadlineMs(): number {
    let earliestMs = Number.POSITIVE_INFINITY;
    for (const { notBeforeMs } of this.#waiting) earliestMs = Math.min(earliestMs, notBeforeMs);
    return earliestMs;
  }

  #add(owner: string, name: string, item: HostItem): WantedEntry {
    const counts = { failures: 0, repairs: 0, streak: 0, notBeforeMs: 0 };
    const entry: WantedEntry = { name, owner, item, state: 'pending', error: undefined, ...counts };
    for (const topic of topicsOf(item)) this.#topics.set(topic, entry);
    this.#dirty.add(entry);
    return entry;
  }

  #forget(entry: WantedEntry): void {
    this.#dirty.delete(entry);
    this.#waiting.delete(entry);
    for (const topic of topicsOf(entry.item)) this.#topics.set(topic, entry, false);
  }
}

/** Returns whether another program keeps undoing the item. */
export function isContested({ streak, notBeforeMs }: WantedEntry, nowMs: number): boolean {
  return streak >= FIGHT_REPAIRS && nowMs < notBeforeMs + FIGHT_WINDOW_MS;
}
