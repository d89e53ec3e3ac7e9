import { join } from 'node:path';
import * as z from 'zod';
import { SANDBOX_LABEL } from '../wire/container-json.ts';
import { EngineClient, type EngineSocket, ignoreMissing } from './engine-client.ts';

const CONTAINERS_MAX = 512;
/** The API does not report the root of the system's containerd, so its default is assumed. */
const SYSTEM_CONTAINERD = {
  socket: '/run/containerd/containerd.sock',
  root: '/var/lib/containerd',
};

const infoJson = z.object({
  DockerRootDir: z.string().startsWith('/'),
  Driver: z.string().default(''),
  DriverStatus: z.array(z.array(z.string())).nullish(),
  Containerd: z.object({ Address: z.string().optional() }).nullish(),
});
const containersJson = z.array(
  z.object({ Id: z.string(), Labels: z.record(z.string(), z.string()).nullish() }),
);
const filesJson = z.object({
  Name: z.string(),
  GraphDriver: z
    .object({ Data: z.object({ UpperDir: z.string().optional() }).nullish() })
    .nullish(),
});

interface EngineDirectories {
  readonly root: string;
  /** Holds image layers and the containers' writable layers. */
  readonly layers: string;
  /** Has a directory for each container, with its logs. */
  readonly containers: string;
  readonly volumes: string;
}

interface ContainerFiles {
  readonly name: string;
  readonly service: string | undefined;
  readonly logs: string;
  /** Only overlay storage drivers report it. */
  readonly writableLayer: string | undefined;
}

/** Tells where an engine stores its data. All methods throw EngineError. */
export class EngineStorage {
  readonly #client: EngineClient;
  #directories: Promise<EngineDirectories> | undefined;

  constructor(socket: EngineSocket) {
    this.#client = new EngineClient(socket);
  }

  /** Call this when the engine may have restarted with other settings. */
  invalidate(): void {
    this.#directories = undefined;
  }

  directories(): Promise<EngineDirectories> {
    this.#directories ??= this.#readDirectories().catch((error) => {
      this.invalidate();
      throw error;
    });
    return this.#directories;
  }

  /** Includes containers that Shoal does not manage. */
  async listContainerFiles(): Promise<ContainerFiles[]> {
    const { containers } = await this.directories();
    const call = { path: '/containers/json', query: { all: '1' } };
    const listed = (await this.#client.call(containersJson, call))
      .filter(({ Labels }) => Labels?.[SANDBOX_LABEL] === undefined)
      .slice(0, CONTAINERS_MAX);
    const files: ContainerFiles[] = [];
    for (const { Id, Labels } of listed) {
      const path = `/containers/${Id}/json`;
      const found = await this.#client.call(filesJson, { path }).catch(ignoreMissing);
      if (found === undefined) continue;
      files.push({
        name: found.Name.replace(/^\//, ''),
        service: Labels?.['com.docker.swarm.service.name'],
        logs: join(containers, Id),
        writableLayer: found.GraphDriver?.Data?.UpperDir,
      });
    }
    return files;
  }

  close(): void {
    this.#client.close();
  }

  async #readDirectories(): Promise<EngineDirectories> {
    const info = await this.#client.call(infoJson, { path: '/info' });
    const { DockerRootDir: root, Driver: driver } = info;
    const hasSnapshotter = info.DriverStatus?.some(([, value]) =>
      value?.startsWith('io.containerd.snapshotter'),
    );
    const { Address: socket = SYSTEM_CONTAINERD.socket } = info.Containerd ?? {};
    const containerd =
      socket === SYSTEM_CONTAINERD.socket ? SYSTEM_CONTAINERD.root : join(root, 'containerd');
    return {
      root,
      layers: hasSnapshotter ? containerd : join(root, driver),
      containers: join(
        root,
        (await this.#client.isPodman()) ? `${driver}-containers` : 'containers',
      ),
      volumes: join(root, 'volumes'),
    };
  }
}
