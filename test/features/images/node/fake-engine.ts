import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { decodeTarHeader, tarPaddingBytes } from '../../../../src/base/tar-header.ts';
import { digestHex } from '../../../../src/model/images.ts';
import { encodeTar } from '../../../support/tar.ts';

export const digestOf = (bytes: Uint8Array | string) =>
  `sha256:${createHash('sha256').update(bytes).digest('hex')}`;

export interface TestImage {
  readonly config: Buffer;
  readonly digest: string;
  readonly layers: readonly Buffer[];
}

export function createImage(layers: readonly Buffer[], architecture = 'amd64'): TestImage {
  const rootfs = { type: 'layers', diff_ids: layers.map(digestOf) };
  const config = Buffer.from(JSON.stringify({ os: 'linux', architecture, rootfs }));
  return { config, digest: digestOf(config), layers };
}

/** Writes an archive as `docker save` does, with the manifest last and a tag that no receiver may get. */
export function saveImage({ config, layers }: TestImage, isCompressed = false): Buffer {
  const files = layers.map((layer, at) => ({
    name: `${at}/layer.tar`,
    content: isCompressed ? gzipSync(layer) : layer,
  }));
  const manifest = [{ Config: 'c.json', RepoTags: ['theirs:1'], Layers: files.map((f) => f.name) }];
  const rest = [
    { name: 'c.json', content: config },
    { name: 'manifest.json', content: Buffer.from(JSON.stringify(manifest)) },
  ];
  return encodeTar([...files, ...rest].map((file) => ({ ...file, mode: 0o644 })));
}

function readTar(archive: Buffer): Map<string, Buffer> {
  const files = new Map<string, Buffer>();
  for (let at = 0; ;) {
    const header = decodeTarHeader(archive.subarray(at, at + 512));
    if (header === undefined) return files;
    files.set(header.name, archive.subarray(at + 512, at + 512 + header.bytes));
    at += 512 + header.bytes + tarPaddingBytes(header.bytes);
  }
}

/** Serves the image routes of an engine. With containerd's store, ids are no digests of configurations, and a load needs all layers. */
export class FakeEngine {
  readonly tags = new Map<string, TestImage>();
  readonly server = createServer((...call) => void this.#serve(...call));
  store: 'classic' | 'containerd' = 'classic';
  architecture = 'amd64';
  /** Further fields of `GET /info`. */
  info = {};
  saves = 0;
  /** The disk is under pressure with more tags than this. */
  capacity = Infinity;
  readonly containers: { ImageID: string }[] = [];
  /** Returns the last line of a pull's output. */
  onPull = (_auth: unknown): object => ({ error: 'token expired' });

  #idOf({ digest }: TestImage): string {
    return this.store === 'classic' ? digest : digestOf(digest);
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const path = decodeURI(request.url ?? '').replace(/^\/v[\d.]+|\?.*/g, '');
    const send = (value: unknown) => void response.end(JSON.stringify(value));
    if (path === '/_ping') return send('OK');
    if (path === '/version') return send({ Os: 'linux', Arch: this.architecture });
    const type = this.store === 'classic' ? 'none' : 'io.containerd.snapshotter.v1';
    const RegistryConfig = { InsecureRegistryCIDRs: ['127.0.0.0/8'] };
    if (path === '/info')
      return send({ DriverStatus: [['driver-type', type]], RegistryConfig, ...this.info });
    if (path === '/containers/json') return send(this.containers);
    if (path === '/images/create') return send(this.onPull(request.headers['x-registry-auth']));
    if (path === '/images/json')
      return send([...this.tags].map(([tag, one]) => ({ Id: this.#idOf(one), RepoTags: [tag] })));
    if (path === '/images/load')
      return buffer(request).then(
        (archive) => send(this.#load(readTar(archive))),
        () => {},
      );
    const [, name = '', action] = /^\/images\/(.*?)(?:\/(json|get|tag))?$/.exec(path) ?? [];
    const image =
      this.tags.get(name) ?? [...this.tags.values()].find((one) => this.#idOf(one) === name);
    if (image === undefined) return void response.writeHead(404).end('{"message":"No such image"}');
    if (action === undefined) return send(this.tags.delete(name));
    if (action === 'tag') {
      const query = new URLSearchParams(request.url?.split('?')[1]);
      this.tags.set(`${query.get('repo')}:${query.get('tag')}`, image);
      return send({});
    }
    const { architecture: Architecture } = JSON.parse(image.config.toString());
    const RootFS = { Layers: image.layers.map(digestOf) };
    if (action === 'json')
      return send({ Id: this.#idOf(image), Os: 'linux', Architecture, RootFS });
    this.saves += 1;
    response.end(saveImage(image, this.store === 'containerd'));
  }

  #load(files: ReadonlyMap<string, Buffer>): object {
    const [{ Config, RepoTags, Layers }] = JSON.parse(String(files.get('manifest.json')));
    const config = files.get(Config) as Buffer;
    const ids: string[] = JSON.parse(config.toString()).rootfs.diff_ids;
    const bases = this.store === 'classic' ? [...this.tags.values()] : [];
    const layers: Buffer[] = [];
    for (const [at, id] of ids.entries()) {
      const chainOf = (all: readonly string[]) => all.slice(0, at + 1).join();
      const base = bases.find((one) => chainOf(one.layers.map(digestOf)) === chainOf(ids));
      const layer = base?.layers[at] ?? files.get(Layers[at]);
      if (layer === undefined || digestOf(layer) !== id) return { error: `bad ${digestHex(id)}` };
      layers.push(layer);
    }
    for (const tag of RepoTags) this.tags.set(tag, { config, digest: digestOf(config), layers });
    return { stream: 'Loaded image' };
  }
}
