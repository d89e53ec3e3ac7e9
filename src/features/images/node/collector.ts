import { errorMessage } from '../../../base/error.ts';
import type { EngineImages, NewImage } from '../../../runtime/index.ts';
import { filterNeeded, listOwnImages, type NamedImage } from '../core/garbage.ts';
import type { FetchParts } from './fetch.ts';
import { PullLedger } from './pull-ledger.ts';

/** The interval between passes unless the pressure is new or follows a pull. */
const PASS_MS = 600_000;
/** Protects an image between its pull and the creation of its container. */
const AGE_MS_MIN = 120_000;
/** After a smaller step back, an image waits until the clock has caught up. */
const STEP_MS_MIN = 86_400_000;

type CollectorParts = Pick<FetchParts, 'isEngineShort'> & {
  readonly swarm: Pick<FetchParts['swarm'], 'log' | 'ownImages' | 'hasLeft'>;
  readonly local: Pick<FetchParts['local'], 'engine'>;
  readonly authority: Pick<FetchParts['authority'], 'filterNeeded'>;
};

/** Removes unneeded images that Shoal pulled, oldest first, until the engine's disk is no longer under pressure. */
export class ImageCollector {
  readonly #parts: CollectorParts;
  readonly #ledger: PullLedger;
  #last = { atMs: Number.NEGATIVE_INFINITY, isShort: false };
  #pulledAtMs = Number.NEGATIVE_INFINITY;

  constructor(parts: CollectorParts, ledgerPath: string) {
    this.#parts = parts;
    this.#ledger = new PullLedger(ledgerPath, parts.swarm.log);
  }

  record(image: NewImage, nowMs = Date.now()): Promise<void> {
    this.#pulledAtMs = nowMs;
    return this.#ledger.add(image, nowMs);
  }

  /** @throws Error if the engine or the managers fail. Nothing more is removed then. */
  async tick(nowMs: number): Promise<void> {
    const { local, swarm, isEngineShort } = this.#parts;
    const engine = local.engine();
    if (engine === undefined || swarm.hasLeft() || swarm.ownImages() === undefined) return;
    const isShort = await isEngineShort('collect');
    // Images become removable in the minutes after a pull, as the deployment replaces containers.
    const isUrgent =
      isShort && (Math.abs(nowMs - this.#pulledAtMs) < PASS_MS || !this.#last.isShort);
    if (!isUrgent && Math.abs(nowMs - this.#last.atMs) < PASS_MS) return;
    this.#last = { atMs: nowMs, isShort };
    const present = await engine.listNamed();
    const ids = new Set(present.map(({ id }) => id));
    // If somebody removes an image and pulls it again later, it is theirs.
    const pulled = await this.#ledger.retain(({ id, atMs }) => ids.has(id) || atMs >= nowMs);
    if (!isShort) return;
    // A pull that is dated in the future happened before a step of the clock, and would keep its image until then.
    const dated = pulled.map((one) => (one.atMs > nowMs + STEP_MS_MIN ? { ...one, atMs: 0 } : one));
    const own = listOwnImages(present, dated, nowMs - AGE_MS_MIN);
    for (const image of await this.#filterUnused(engine, own)) {
      if (!(await isEngineShort('collect'))) return;
      // Removals are slow, and a deployment may have begun meanwhile.
      if ((await this.#filterUnused(engine, [image])).length > 0) await this.#remove(engine, image);
    }
  }

  async #filterUnused(engine: EngineImages, images: readonly NamedImage[]): Promise<NamedImage[]> {
    if (images.length === 0) return [];
    const { authority, swarm } = this.#parts;
    const referencesOf = ({ id, names }: NamedImage) => [id, ...names];
    const references = images.flatMap(referencesOf);
    const used = new Set([
      ...(await authority.filterNeeded(references)),
      ...(await engine.listUsedIds()),
      ...filterNeeded(references, swarm.ownImages() ?? references),
    ]);
    return images.filter((image) => !referencesOf(image).some((one) => used.has(one)));
  }

  async #remove(engine: EngineImages, image: NamedImage): Promise<void> {
    const { log } = this.#parts.swarm;
    try {
      await engine.remove(image.id, image.names);
      await this.#ledger.retain(({ id }) => id !== image.id);
      log.info({ ...image }, 'unused image removed');
    } catch (error) {
      log.info({ ...image, error: errorMessage(error) }, 'unused image not removed');
    }
  }
}
