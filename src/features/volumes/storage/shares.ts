/**
 * Finds this node's shared storage, which it reports to the managers.
 *
 * A share that is not mounted leaves an empty directory, and a volume that was removed is created again as a local one.
 * So the node remembers the shares that its tasks have used, and reports those that it has lost as missing.
 */
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import * as z from 'zod';
import { compareText } from '../../../base/collections.ts';
import { readFileIfAny, writeFileAtomic } from '../../../base/io/durable-files.ts';
import { KeyedQueue } from '../../../base/io/operation-queue.ts';
import { parseJson } from '../../../base/json.ts';
import type { MountEntry } from '../../../base/mountinfo.ts';
import { findBoundDirectory } from '../../../model/bound-volumes.ts';
import { SHARES_MAX, shareSchema } from '../../../model/node-schemas.ts';
import {
  AUTOMOUNT,
  findShare,
  isSharedFileSystem,
  type Share,
} from '../../../model/shared-storage.ts';
import { findLinkedShares } from './linked-shares.ts';
import type { EngineVolume } from './stores.ts';

/** A task may have been assigned here just before its share was lost, so an unused share is remembered for this long too. */
const RECENT_MS = 60_000;

const fileSchema = z.object({ schema: z.literal(1), shares: z.array(shareSchema) });

/** Returns the shares in a mount table, and the engine's volumes that are shared or bound to a share. */
export function listShares(
  mounts: readonly Pick<MountEntry, 'target' | 'type'>[],
  volumes: readonly EngineVolume[],
): Share[] {
  // A later mount covers an earlier one at the same path.
  const paths = new Map(mounts.map(({ target, type }) => [target, type]))
    .entries()
    .filter(([, type]) => type === AUTOMOUNT || isSharedFileSystem(type))
    .filter(([path]) => !VOLATILE_PATH.test(path))
    .map(([source, type]) => ({ source, type }))
    .toArray();
  const named = volumes.flatMap(({ name: source, driver, options, isGlobal }): Share | [] => {
    const directory = findBoundDirectory({ name: driver, options });
    const type = directory ? findShare(paths, directory)?.type : options['type'];
    if (driver !== 'local') return isGlobal ? { source, type: driver, needsLookup: true } : [];
    return type !== undefined && isSharedFileSystem(type) ? { source, type } : [];
  });
  return [...paths, ...named].filter((share) => shareSchema.safeParse(share).success);
}

/** The root of a diskless host is its own, and an engine mounts a volume only while a container uses it. */
const VOLATILE_PATH = /^\/$|^\/proc\/|\/_data$|\/propagated-mount\//;

export class Shares {
  /** Absent until the first `refresh`. */
  value: readonly Share[] | undefined;
  readonly #path: string;
  readonly #list: () => Promise<readonly Share[]>;
  readonly #queue = new KeyedQueue<string>();
  readonly #recent = new Map<string, { readonly share: Share; readonly seenAtMs: number }>();

  constructor(dataDir: string, list: () => Promise<readonly Share[]>) {
    this.#path = join(dataDir, 'shares.json');
    this.#list = list;
  }

  /**
   * Updates `value`.
   *
   * @param places The paths and volumes of a task that is about to start. Their shares are remembered.
   * @param sought Other nodes reach a share through these paths.
   * @throws If the records are corrupt.
   */
  refresh(
    nowMs: number,
    places: readonly string[] = [],
    sought: readonly string[] = [],
  ): Promise<void> {
    return this.#queue.run(this.#path, async () => {
      const [mounted, stored] = [await this.#list(), await this.#read()];
      const known = [...stored, ...(this.value ?? [])].flatMap(({ source, needsLookup }) =>
        needsLookup ? source : [],
      );
      const linked = await findLinkedShares(mounted, [...places, ...known, ...sought]);
      const present = [...mounted, ...linked];
      for (const share of present)
        if (share.type !== AUTOMOUNT) this.#recent.set(share.source, { share, seenAtMs: nowMs });
      for (const [source, { seenAtMs }] of this.#recent)
        if (nowMs - seenAtMs > RECENT_MS) this.#recent.delete(source);
      const recent = Array.from(this.#recent.values(), ({ share }) => share);
      const needed = places.flatMap((place) => findShare(recent, place) ?? []);
      const used = unique([...stored, ...needed]).slice(-SHARES_MAX);
      const isAutomounted = ({ source }: Share) => findShare(present, source)?.type === AUTOMOUNT;
      const isPresent = ({ source }: Share) => findShare(present, source) !== undefined;
      const remembered = used.flatMap((share) =>
        isAutomounted(share)
          ? share
          : isPresent(share)
            ? []
            : { ...share, isMissing: true as const },
      );
      // If there are too many, the shares that tasks use are the last to be dropped.
      const isUsed = ({ source }: Share) => Number(used.some((one) => one.source === source));
      this.value = unique([...present, ...remembered])
        .sort((a, b) => isUsed(b) - isUsed(a))
        .slice(0, SHARES_MAX)
        .sort((a, b) => compareText(a.source, b.source));
      // A full disk must not keep a task from starting. The next start tries again.
      if (!isDeepStrictEqual(used, stored))
        await writeFileAtomic(this.#path, JSON.stringify({ schema: 1, shares: used })).catch(
          () => {},
        );
    });
  }

  async #read(): Promise<Share[]> {
    const bytes = await readFileIfAny(this.#path);
    if (bytes === undefined) return [];
    const { data } = fileSchema.safeParse(parseJson(bytes.toString()));
    if (data !== undefined) return data.shares;
    throw new Error(`${this.#path} is corrupt: check that all shares are mounted, and delete it`);
  }
}

const unique = (shares: readonly Share[]): Share[] => [
  ...new Map(shares.map((share) => [share.source, share])).values(),
];
