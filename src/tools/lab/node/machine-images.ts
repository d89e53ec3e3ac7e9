import { errorMessage } from '../../../base/error.js';
import type { Logger } from '../../../base/logger.js';
import { quoteWords } from '../../../base/shell-words.js';
import { type BuiltImage, LocalEngine, lastLine } from '../../../cli/local-engine.js';
import { localTagOf } from '../../../model/images.js';
import { EngineError, type EngineImages, type ImageSource } from '../../../runtime/index.js';

const INSPECT_TIMEOUT_MS = 20_000;

/**
 * Copies images from the machine's own engine to a lab node. That engine takes the place of a registry: it is asked at
 * each task start, so a tag that has moved there is copied again. It is only read, and never told to pull.
 */
export class MachineImages implements ImageSource {
  readonly #node: EngineImages;
  readonly #findEngine: () => string | undefined;
  readonly #log: Logger;
  readonly #closed = new AbortController();
  /** Running copies by image name, shared by all tasks that need the image. */
  readonly #running = new Map<string, Promise<string | undefined>>();
  /** The ids of each copied image on the machine and on the node, which differ between image stores. */
  readonly #copied = new Map<string, { machineId: string; nodeId: string | undefined }>();

  /** @param findEngine Returns the machine's engine as a value of `SHOAL_BUILDER`. `lab up` may change it. */
  constructor(node: EngineImages, findEngine: () => string | undefined, log: Logger) {
    this.#node = node;
    this.#findEngine = findEngine;
    this.#log = log;
  }

  async has(image: string): Promise<boolean> {
    return (await this.#inspect(image)) !== undefined;
  }

  copy(image: string): Promise<string | undefined> {
    const running =
      this.#running.get(image) ?? this.#copy(image).finally(() => this.#running.delete(image));
    this.#running.set(image, running);
    return running;
  }

  explainMissing(image: string): string {
    const engine = this.#findEngine() ?? 'default';
    const client = engine.includes('://') ? ['-H', engine] : ['--context', engine];
    const pull =
      engine === 'podman'
        ? quoteWords(['podman', 'pull', image])
        : `DOCKER_HOST= ${quoteWords(['docker', ...client, 'pull', image])}`;
    return `${image} is not in this machine's engine: run '${pull}', or let the nodes pull with 'shoal lab up --internet'`;
  }

  close(): void {
    this.#closed.abort();
  }

  #open(signal: AbortSignal): LocalEngine | undefined {
    const engine = this.#findEngine();
    return engine === undefined ? undefined : LocalEngine.open(engine, process.env, signal);
  }

  /** An engine that is down counts as one without the image, so that tasks still start from earlier copies. */
  async #inspect(image: string): Promise<BuiltImage | undefined> {
    try {
      return await this.#open(AbortSignal.timeout(INSPECT_TIMEOUT_MS))?.inspect(image);
    } catch (error) {
      this.#log.warn({ image, error: errorMessage(error) }, "the machine's engine did not respond");
      return undefined;
    }
  }

  async #copy(image: string): Promise<string | undefined> {
    const machineId = (await this.#inspect(image))?.Id.replace('sha256:', '');
    if (machineId === undefined) return undefined;
    // A loaded image cannot have a registry's digest, so a reference with one gets a tag instead.
    const name = localTagOf(image) ?? image;
    const findId = async () => (await this.#node.find(name))?.id.replace('sha256:', '');
    const last = this.#copied.get(name);
    const currentId = (last?.machineId === machineId && last.nodeId) || machineId;
    if ((await findId()) === currentId) return name;
    await this.#transfer(machineId, name);
    this.#copied.set(name, { machineId, nodeId: await findId() });
    this.#log.info({ image }, "image copied from the machine's engine");
    return name;
  }

  /** Saves by id and tags afterwards: podman and Docker expand a short name to different registries. */
  async #transfer(id: string, name: string): Promise<void> {
    const { signal } = this.#closed;
    let failure: unknown;
    const saved = await this.#open(signal)?.run(['save', id], {
      read: (archive) =>
        this.#node.loadAs(archive, name, signal).catch((error) => {
          failure = error;
          archive.destroy();
        }),
    });
    if (failure === undefined) return;
    if (failure instanceof EngineError && failure.isUnavailable) throw failure;
    const reasons = [errorMessage(failure), ...(saved?.stderr ? [lastLine(saved)] : [])];
    throw new EngineError(
      0,
      `cannot copy ${name} from this machine's engine: ${reasons.join('; ')}`,
    );
  }
}
