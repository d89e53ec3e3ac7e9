import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { openTcpListenerInNetns } from '../../src/dataplane/io/index.ts';

const PORT = 5000;
const MANIFEST = 'application/vnd.docker.distribution.manifest.v2+json';
const INDEX = 'application/vnd.docker.distribution.manifest.list.v2+json';
const PLATFORM = { architecture: process.arch === 'arm64' ? 'arm64' : 'amd64', os: 'linux' };
const TOKEN = 'anonymous';

interface Blob {
  readonly type: string;
  readonly digest: string;
  readonly bytes: Uint8Array;
}

/** The origins of a public registry. One server handles both. */
export interface PublicOrigins {
  readonly api: string;
  readonly storage: string;
}

/**
 * An image registry with one repository, `tiny`. A private one has basic authentication. A public one is like Docker Hub:
 * it hands out tokens, has an index for each tag, and redirects to a storage host for blobs.
 */
export class Registry {
  static readonly user = 'user';
  static readonly password = 'pass word';
  /** On the loopback interface, so engines use plain HTTP. */
  static readonly host = `127.0.0.1:${PORT}`;
  static readonly image = `${Registry.host}/tiny:1`;

  /** That of the image that was published last. */
  digest = '';
  /** Downloads of layers. */
  pulls = 0;
  /** Successful GETs of manifests. Each lowers `quota`, which a HEAD does not. */
  manifestReads = 0;
  /** Responses with 429 or `outageStatus`, and connections that the storage has reset. */
  refusals = 0;
  quota = Number.POSITIVE_INFINITY;
  /** Sent with each refusal. */
  retryAfterSeconds: number | undefined;
  /** If set, the API responds to everything with this status. */
  outageStatus: number | undefined;
  isStorageBroken = false;
  readonly #origins: PublicOrigins | undefined;
  readonly #layers = new Set<string>();
  /** By digest, and by tag. */
  readonly #blobs = new Map<string, Blob>();
  readonly #server = createServer((request, response) => this.respond(request, response));

  constructor(origins?: PublicOrigins) {
    this.#origins = origins;
  }

  /** Starts a private registry with `Registry.image`. @param layer Tar file with the files of the image. */
  static open(netns: string, layer: Uint8Array): Registry {
    const registry = new Registry();
    registry.publish('1', layer);
    registry.#server.listen({ fd: openTcpListenerInNetns(netns, '127.0.0.1', PORT) });
    return registry;
  }

  /** Points a tag at an image that sleeps. @returns Its digest. */
  publish(tag: string, layer: Uint8Array): string {
    const tar = this.#add('application/vnd.docker.image.rootfs.diff.tar', layer);
    const config = this.#addJson('application/vnd.docker.container.image.v1+json', {
      ...PLATFORM,
      config: { Cmd: ['sleep', '1000000'] },
      rootfs: { type: 'layers', diff_ids: [tar.digest] },
    });
    const addDocument = (mediaType: string, fields: object) =>
      this.#addJson(mediaType, { schemaVersion: 2, mediaType, ...fields });
    const manifest = addDocument(MANIFEST, {
      config: descriptorOf(config),
      layers: [descriptorOf(tar)],
    });
    const root = this.#origins
      ? addDocument(INDEX, { manifests: [{ ...descriptorOf(manifest), platform: PLATFORM }] })
      : manifest;
    this.#layers.add(tar.digest);
    this.#blobs.set(tag, root);
    this.digest = root.digest;
    return root.digest;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  respond(request: IncomingMessage, response: ServerResponse): void {
    const { pathname } = new URL(request.url ?? '', 'http://registry');
    const [, kind, name = ''] =
      /^\/(?:v2\/tiny\/)?(manifests|blobs|storage)\/([^/]+)$/.exec(pathname) ?? [];
    const blob = this.#blobs.get(name);
    const isRead = kind === 'manifests' && request.method === 'GET';
    if (kind === 'storage' && this.isStorageBroken) {
      this.refusals += 1;
      request.socket.resetAndDestroy();
    } else if (kind === 'storage' && blob) this.#send(request, response, blob);
    else if (this.outageStatus) this.#refuse(response, this.outageStatus, 'UNAVAILABLE');
    else if (pathname === '/token') sendJson(response, 200, { token: TOKEN, access_token: TOKEN });
    else if (!this.#isAuthorized(request)) this.#challenge(response);
    else if (pathname === '/v2/') sendJson(response, 200, {});
    else if (!blob) sendJson(response, 404, { errors: [{ code: 'MANIFEST_UNKNOWN' }] });
    else if (kind === 'blobs' && this.#origins)
      response.writeHead(307, { location: `${this.#origins.storage}/storage/${name}` }).end();
    else if (isRead && this.quota <= 0) this.#refuse(response, 429, 'TOOMANYREQUESTS');
    else {
      if (isRead) [this.quota, this.manifestReads] = [this.quota - 1, this.manifestReads + 1];
      this.#send(request, response, blob);
    }
  }

  #isAuthorized({ headers }: IncomingMessage): boolean {
    const basic = `Basic ${btoa(`${Registry.user}:${Registry.password}`)}`;
    return headers.authorization === (this.#origins ? `Bearer ${TOKEN}` : basic);
  }

  #challenge(response: ServerResponse): void {
    const challenge = this.#origins
      ? `Bearer realm="${this.#origins.api}/token",service="tiny"`
      : 'Basic realm="tiny"';
    response.setHeader('WWW-Authenticate', challenge);
    sendJson(response, 401, { errors: [{ code: 'UNAUTHORIZED' }] });
  }

  /** The message has no word from which a client could guess the cause. */
  #refuse(response: ServerResponse, status: number, code: string): void {
    this.refusals += 1;
    if (this.retryAfterSeconds) response.setHeader('Retry-After', this.retryAfterSeconds);
    sendJson(response, status, { errors: [{ code, message: 'Not now.' }] });
  }

  #send({ method, headers }: IncomingMessage, response: ServerResponse, blob: Blob): void {
    const { length } = blob.bytes;
    const [range, first, last] = /^bytes=(\d+)-(\d*)$/.exec(headers.range ?? '') ?? [];
    const [start, end] = [Number(first ?? 0), last ? Number(last) + 1 : length];
    if (method === 'GET' && this.#layers.has(blob.digest) && end === length) this.pulls += 1;
    response.writeHead(range ? 206 : 200, {
      'Content-Type': blob.type,
      'Content-Length': end - start,
      'Docker-Content-Digest': blob.digest,
      ...(range && { 'Content-Range': `bytes ${start}-${end - 1}/${length}` }),
    });
    response.end(method === 'HEAD' ? undefined : blob.bytes.subarray(start, end));
  }

  #add(type: string, bytes: Uint8Array): Blob {
    const digest = `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
    const blob = { type, bytes, digest };
    this.#blobs.set(digest, blob);
    return blob;
  }

  #addJson(type: string, value: unknown): Blob {
    return this.#add(type, Buffer.from(JSON.stringify(value)));
  }
}

function sendJson(response: ServerResponse, status: number, value: unknown): void {
  response.writeHead(status, { 'Content-Type': 'application/json' }).end(JSON.stringify(value));
}

const descriptorOf = ({ type, digest, bytes }: Blob) => ({
  mediaType: type,
  size: bytes.length,
  digest,
});
