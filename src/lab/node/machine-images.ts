import { errorMessage } from '../../base/error.ts';
import type { Logger } from '../../base/logger.ts';
import { quoteWords } from '../../base/shell-words.ts';
import { type BuiltImage, LocalEngine, lastLine } from '../../cli/local-engine.ts';
import { localTagOf } from '../../model/images.ts';
import { EngineError, type EngineImages, type ImageSource } from '../../runtime/index.ts';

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
    const pull = this.#formatCommand('pull', image);
    return `no such image on this machine: ${image}: correct the name, or run '${pull}'; if you built or loaded it in a connected shell, run '${this.#formatShare(image)}'`;
  }

  close(): void {
    this.#closed.abort();
  }

  /** A command line that reaches the machine's engine from a connected shell. */
  #formatCommand(...args: readonly string[]): string {
    const engine = this.#findEngine() ?? 'default';
    if (engine === 'podman') return quoteWords(['podman', ...args]);
    if (engine.includes('://')) return quoteWords(['docker', '-H', engine, ...args]);
    return `DOCKER_HOST= ${quoteWords(['docker', '--context', engine, ...args])}`;
  }

  /** A command line that copies an image from the node of a connected shell to the machine's engine. */
  #formatShare(image: string): string {
    return `${quoteWords(['docker', 'save', image])} | ${this.#formatCommand('load')}`;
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
    const original = await this.#inspect(image);
    if (original === undefined) return undefined;
    const machineId = original.Id.replace('sha256:', '');
    // A loaded image cannot have a registry's digest, so a reference with one gets a tag instead.
    const name = localTagOf(image) ?? image;
    const findId = async () => (await this.#node.find(name))?.id.replace('sha256:', '');
    const last = this.#copied.get(name);
    const currentId = (last?.machineId === machineId && last.nodeId) || machineId;
    const nodeId = await findId();
    if (nodeId === currentId) return name;
    if (nodeId !== undefined && nodeId !== last?.nodeId)
      await this.#assertReplaceable(name, nodeId, original);
    // containerd's store takes an id without its `sha256:` for a name.
    await this.#transfer(original.Id, name);
    this.#copied.set(name, { machineId, nodeId: await findId() });
    this.#log.info({ image }, "image copied from the machine's engine");
    return name;
  }

  /**
   * `docker build` in a connected shell leaves its result on one node only. Replacing it would silently run old code,
   * and keeping it would run different versions on different nodes.
   */
  async #assertReplaceable(name: string, nodeId: string, original: BuiltImage): Promise<void> {
    const isNewer = (await this.#node.createdAtMs(nodeId)) > Date.parse(original.Created ?? '');
    if (!isNewer || (await this.has(`sha256:${nodeId}`))) return;
    throw new EngineError(
      0,
      `this node has a newer ${name} than the machine's engine, which supplies all nodes: run '${this.#formatShare(name)}', or remove the node's image`,
    );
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
