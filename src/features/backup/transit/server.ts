/**
 * Serves a manager's transit repositories, each to one node, with the part of restic's REST protocol (version 2) that a
 * backup and a restore need. A node can add files, but never replace one, and delete only locks.
 */
import { createHash, randomBytes, randomUUID } from 'node:crypto';
import { createReadStream, createWriteStream, mkdirSync, renameSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { basename, dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';

const NAME = /^[\da-f]{64}$/;
const RESOURCE = /^(?:config|(data|index|keys|locks|snapshots)\/([\da-f]{64})?)$/;
/** restic's packs have about 16 MiB, so these allow for about 3 TiB. */
const UPLOADS_MAX = 200_000;
const FILE_BYTES_MAX = 256 << 20;
/** restic uses five connections. */
const REQUESTS_MAX = 32;

interface Offer {
  readonly nodeId: string;
  readonly root: string;
  uploadsLeft: number;
  requests: number;
  isOpen: boolean;
}

const offers = new Map<string, Offer>();

/** Serves a repository during `work`, which gets its id. No upload changes the directory afterwards. */
export async function offerRepository<Result>(
  root: string,
  nodeId: string,
  mode: 'read' | 'append',
  work: (id: string) => Promise<Result>,
): Promise<Result> {
  const id = randomBytes(16).toString('hex');
  const offer = {
    nodeId,
    root,
    uploadsLeft: mode === 'append' ? UPLOADS_MAX : 0,
    requests: 0,
    isOpen: true,
  };
  offers.set(id, offer);
  try {
    return await work(id);
  } finally {
    offer.isOpen = false;
    offers.delete(id);
  }
}

/** Never rejects. @param peerId The authenticated node that sent the request. */
export async function serveTransit(
  peerId: string,
  query: URLSearchParams,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const offer = offers.get(query.get('id') ?? '');
  if (offer?.nodeId !== peerId) return reply(response, 403);
  if (offer.requests >= REQUESTS_MAX) return reply(response, 429);
  offer.requests++;
  await route(offer, query.get('path') ?? '', request, response).catch(() => response.destroy());
  offer.requests--;
}

function reply(response: ServerResponse, status: number): void {
  response.writeHead(status, { 'Content-Length': 0 }).end();
}

async function route(
  offer: Offer,
  resource: string,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const [match, type = 'config', name = ''] = RESOURCE.exec(resource) ?? [];
  if (match === undefined) return reply(response, 404);
  const path = join(offer.root, type, type === 'data' ? name.slice(0, 2) : '', name);
  if (request.method === 'GET')
    return match.endsWith('/') ? sendList(path, response) : sendFile(path, request, response);
  if (name === '' || type === 'keys') return reply(response, 403);
  if (request.method === 'POST') return reply(response, await receiveFile(offer, path, request));
  if (type !== 'locks') return reply(response, 403);
  await rm(path, { force: true });
  reply(response, 200);
}

const sizeOf = async (path: string) => (await stat(path).catch(() => undefined))?.size;

async function sendList(directory: string, response: ServerResponse): Promise<void> {
  const files = [];
  for (const path of await readdir(directory, { recursive: true })) {
    const name = basename(path);
    const size = NAME.test(name) ? await sizeOf(join(directory, path)) : undefined;
    if (size !== undefined) files.push({ name, size });
  }
  response.writeHead(200, { 'Content-Type': 'application/vnd.x.restic.rest.v2' });
  response.end(JSON.stringify(files));
}

async function sendFile(
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const size = await sizeOf(path);
  if (size === undefined) return reply(response, 404);
  const [range, first, last] =
    /^bytes=(\d{1,15})-(\d{1,15})?$/.exec(request.headers.range ?? '') ?? [];
  const [start, end] = [Number(first ?? 0), Math.min(Number(last ?? size), size - 1)];
  if (start > end) return reply(response, 416);
  response.writeHead(range ? 206 : 200, {
    'Content-Length': end - start + 1,
    ...(range && { 'Content-Range': `bytes ${start}-${end}/${size}` }),
  });
  await pipeline(createReadStream(path, { start, end }), response);
}

/** A file's name is its SHA-256, so a repeated upload cannot change it. Returns the status. */
async function receiveFile(offer: Offer, path: string, request: IncomingMessage): Promise<number> {
  if (offer.uploadsLeft === 0) return 403;
  if (!(Number(request.headers['content-length']) <= FILE_BYTES_MAX)) return 413;
  offer.uploadsLeft--;
  const partial = join(offer.root, randomUUID());
  const hash = createHash('sha256');
  try {
    await pipeline(
      request.on('data', (chunk) => hash.update(chunk)),
      createWriteStream(partial),
    );
    if (hash.digest('hex') !== basename(path)) return 400;
    // Synchronous from here on, so that no file appears while the manager checks the repository.
    if (!offer.isOpen) return 403;
    mkdirSync(dirname(path), { recursive: true });
    renameSync(partial, path);
    return 200;
  } finally {
    await rm(partial, { force: true });
  }
}
