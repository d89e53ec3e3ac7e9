import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { onLinkTest } from '../../../agent/host/interfaces.ts';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import type { Route } from '../../../api/index.ts';
import { errorMessage } from '../../../base/error.ts';
import type { Caller } from '../../../model/access.ts';
import { type DiskThreshold, findScarceResource } from '../../../model/disk-space.ts';
import { isBuiltImage, UPLOAD_PATHS } from '../../../model/images.ts';
import { measureSpace } from '../../../model/io/measure-space.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { isTerminal } from '../../../model/service-model.ts';
import {
  EngineImages,
  type ImageOrder,
  type ImagePeers,
  type NewImage,
  type RegistryProbe,
  type Resumer,
} from '../../../runtime/index.ts';
import type { ImagePeer } from '../core/choices.ts';
import { hasPrivateImage } from '../core/private-images.ts';
import { PEER_PATHS, TIMES } from '../wire/protocol.ts';
import { canPull, distributionRoute, pinImage } from './distribution.ts';
import { DownloadMarks } from './download-marks.ts';
import type { ImageExchange } from './exchange.ts';
import type { Registries } from './registries.ts';

const TICK_MS = 60_000;
/** Spare copies follow a change this soon, because a CI job's registry token may expire with the job. */
const SPARES_DELAY_MS = 2000;

export function imageRoutes(open: () => Promise<ImageExchange>): Route[] {
  const paths = { ...UPLOAD_PATHS, ...PEER_PATHS };
  const reading = new Set(['missing', 'commit', 'sources', 'grant', 'pulled']);
  return (Object.keys(paths) as (keyof typeof paths)[]).map((name) => ({
    method: 'POST',
    path: paths[name],
    readsSwarm: reading.has(name),
    handle: async (call) => (await open())[name](call),
  }));
}

/** Connects the exchange of images to the agent. Nothing of it is loaded before the swarm uses it. */
export class NodeImages implements ImagePeers {
  readonly sharesPulls: boolean;
  readonly resumer: Resumer;
  readonly registry: RegistryProbe = {
    isBackingOff: async (order) => (await this.#registries)?.isBackingOff(order) ?? false,
    findDigest: async (order) => (await this.#openRegistries()).findDigest(order),
    probe: async (order) => (await this.#openRegistries()).probe(order),
  };
  readonly routes = [
    ...imageRoutes(() => this.#open()),
    distributionRoute(
      () => this.#engine() && this.#openRegistries(),
      (image) => this.#isSuppliedLocally(image),
    ),
  ];
  readonly #options: AgentParts;
  readonly #folder: string;
  readonly #ledgerPath: string;
  readonly #engineImages: EngineImages;
  #registries: Promise<Registries> | undefined;
  #exchange: Promise<ImageExchange> | undefined;
  readonly #timer = setTimeout(() => void this.#tick(), TICK_MS).unref();
  /** Set from the scheduling of a pass over the spare copies until its end. */
  #sparesTimer: NodeJS.Timeout | undefined;
  #areSparesStale = false;
  #isClosed = false;

  constructor(options: AgentParts) {
    this.#options = options;
    this.#folder = join(options.config.dataDir, 'images');
    const marks = new DownloadMarks(this.#folder);
    this.resumer = {
      isUnfinished: (image) => marks.isUnfinished(image),
      setUnfinished: (image, isUnfinished) => marks.setUnfinished(image, isUnfinished),
      resume: async (order) => (await this.#open()).downloader.resume(order),
    };
    this.#engineImages = new EngineImages(() => options.engine?.socketPath);
    this.sharesPulls = options.config.linkProfile === 'wan';
    this.#ledgerPath = join(options.config.dataDir, 'pulled-images.json');
    options.node.onManager((manager) => manager.onChange(() => this.#scheduleSpares()));
  }

  async obtain(order: ImageOrder): Promise<void> {
    await (await this.#open()).obtain(order);
  }

  afterPull(image: string, auth: string | undefined): void {
    if (!this.#isClosed)
      void this.#open().then(
        (exchange) => exchange.afterPull(image, auth),
        () => {},
      );
  }

  onNewImage(image: NewImage): void {
    if (!this.#isClosed) void this.#runUpkeep(({ collector }) => collector.record(image));
  }

  async pin(image: string): Promise<string> {
    if (this.#engine() === undefined || (await this.#isSuppliedLocally(image))) return image;
    return pinImage(await this.#openRegistries(), image).catch(({ message }: Error) => {
      this.#options.log.info({ image, error: message }, 'image not pinned');
      return image;
    });
  }

  async hasOwnCopy(caller: Caller, image: string, auth: string | undefined): Promise<boolean> {
    if (!isBuiltImage(image)) return canPull(await this.#openRegistries(), image, auth);
    return (await this.#open()).hasShown(caller, image);
  }

  async problems(): Promise<readonly DetectedProblem[]> {
    const exchange = await this.#exchange;
    return exchange ? [...exchange.replicator.problems, ...exchange.spares.problems] : [];
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#sparesTimer);
    (await this.#exchange)?.close();
    this.#engineImages.close();
  }

  async #isSuppliedLocally(image: string): Promise<boolean> {
    return (await this.#options.imageSource?.has(image)) ?? false;
  }

  #engine(): EngineImages | undefined {
    return this.#options.engine?.isUnreachable === false ? this.#engineImages : undefined;
  }

  async #isEngineShort(threshold: DiskThreshold): Promise<boolean> {
    const disk = await this.#options.engine?.storage
      .directories()
      .then(({ layers, root }) => measureSpace(layers).catch(() => measureSpace(root)))
      .catch(() => undefined);
    return disk !== undefined && findScarceResource(disk, threshold) !== undefined;
  }

  #services() {
    return this.#options.node.active?.manager?.services() ?? [];
  }

  async #runUpkeep(work: (exchange: ImageExchange) => Promise<void>): Promise<void> {
    try {
      await work(await this.#open());
    } catch (error) {
      this.#options.log.warn({ error: errorMessage(error) }, 'upkeep of images failed');
    }
  }

  #scheduleSpares(): void {
    this.#areSparesStale = true;
    if (this.#isClosed) return;
    this.#sparesTimer ??= setTimeout(() => void this.#reconcileSpares(), SPARES_DELAY_MS).unref();
  }

  async #reconcileSpares(): Promise<void> {
    this.#areSparesStale = false;
    if (this.#exchange !== undefined || this.#services().some(hasPrivateImage))
      await this.#runUpkeep(({ spares }) => spares.reconcile(Date.now()));
    this.#sparesTimer = undefined;
    if (this.#areSparesStale) this.#scheduleSpares();
  }

  async #tick(): Promise<void> {
    const isUsed =
      this.#exchange !== undefined ||
      existsSync(this.#folder) ||
      existsSync(this.#ledgerPath) ||
      this.#services().some(hasPrivateImage) ||
      this.#services().some(({ spec, previousSpec = spec }) =>
        [spec, previousSpec].some(({ task }) => isBuiltImage(task.container.image)),
      );
    if (isUsed) {
      this.#scheduleSpares();
      await this.#runUpkeep(({ collector }) => collector.tick(Date.now()));
      await this.#runUpkeep(({ replicator }) => replicator.tick(Date.now()));
    }
    if (!this.#isClosed) this.#timer.refresh();
  }

  #openRegistries(): Promise<Registries> {
    this.#registries ??= import('./registries.ts').then(
      ({ Registries }) => new Registries(() => this.#engine(), process.env),
    );
    return this.#registries;
  }

  #open(): Promise<ImageExchange> {
    const { node, nodes, throttle, log } = this.#options;
    const upstream = (nodeId: string) => nodes.upstream(nodeId);
    const hasLeft = () => node.describe().state === 'inactive';
    const ownImages = () =>
      node.active?.assignments.tasks
        .filter(({ desiredState }) => !isTerminal(desiredState))
        .map(({ spec }) => spec.container.image) ?? (hasLeft() ? [] : undefined);
    this.#exchange ??= Promise.all([import('./exchange.ts'), this.#openRegistries()]).then(
      ([{ ImageExchange }, registries]) =>
        new ImageExchange({
          registries,
          folder: this.#folder,
          manifestsFolder: join(this.#options.config.dataDir, 'manifests'),
          ledgerPath: this.#ledgerPath,
          isEngineShort: (threshold) => this.#isEngineShort(threshold),
          engine: () => this.#engine(),
          swarm: {
            upstream,
            throttle,
            log,
            hasLeft,
            ownImages,
            onForeignRequest: (nodeId) => node.active?.claims.reject('image_request', nodeId),
            times: TIMES,
            self: () => node.requireActive().identity.nodeId,
            state: () => node.active?.manager,
            peers: () => this.#peers(),
          },
        }),
    );
    return this.#exchange;
  }

  /** Sites behind NAT often have the same subnet, but their nodes do not reach each other directly. */
  #peers(): ImagePeer[] {
    const { active } = this.#options.node;
    if (active === undefined) return [];
    const isOnLink = onLinkTest();
    const members = new Map(active.gossip.members().map((member) => [member.id, member]));
    return active.assignments.nodes
      .filter(({ id, state }) => id !== active.identity.nodeId && state !== 'down')
      .filter(({ id }) => members.get(id)?.state !== 'dead')
      .map(({ id, hostname, role, gossipAddress, isMetered = false }) => ({
        id,
        hostname,
        isMetered,
        isManager: role === 'manager',
        isNear:
          isMetered === this.sharesPulls && isOnLink(gossipAddress) && !members.get(id)?.isIndirect,
      }));
  }
}
