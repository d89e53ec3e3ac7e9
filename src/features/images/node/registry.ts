/** This file reads manifests and blobs from a registry (OCI Distribution Specification, and Docker's token authentication). */

import { lookup } from 'node:dns/promises';
import { readdir, readFile } from 'node:fs/promises';
import type { IncomingHttpHeaders } from 'node:http';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { rootCertificates } from 'node:tls';
import ipaddr from 'ipaddr.js';
import * as z from 'zod';
import { onAbort } from '../../../base/io/abort-with.ts';
import {
  asText,
  describeError,
  type HttpRequest,
  RequestTimeout,
  sendRequest,
  type TextResponse,
} from '../../../base/io/http-request.ts';
import { readRetryAfterMs } from '../../../base/io/retry-after.ts';
import { watchPauses } from '../../../base/io/watch-pauses.ts';
import { parseJson } from '../../../base/json.ts';
import { findProxy } from '../../../base/proxy-variables.ts';
import { splitRegistry } from '../../../model/image-name.ts';
import { digestSchema } from '../../../model/images.ts';
import { type Login, parseLogin } from '../../../model/registry-login.ts';
import type { RegistryFailure } from '../../../model/registry-outcome.ts';
import { type ImageDistribution, imageParts, type RegistryConfig } from '../../../runtime/index.ts';
import type { RegistryDocument, RegistryMemory } from '../core/registry-memory.ts';
import {
  CHAIN_BYTES_MAX,
  digestOfText,
  followChain,
  type ManifestChain,
  parseManifest,
  platformJson,
} from '../wire/manifests.ts';

const HUB = 'docker.io';
const HUB_API = 'registry-1.docker.io';
const CERTS_FOLDERS = ['/etc/docker/certs.d', '/etc/containers/certs.d'];
/** An engine trusts the system's roots, but Node.js only its own. */
const SYSTEM_ROOTS = ['/etc/ssl/certs/ca-certificates.crt', '/etc/pki/tls/certs/ca-bundle.crt'];
/** A request through a proxy takes up to seven round trips, which may last 2 s each. */
const TIMEOUT_MS = 20_000;
const BACKOFF_WAIT_MS_MAX = 2_000;
const REDIRECTS_MAX = 4;
const ACCEPT = [
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
  'application/vnd.docker.distribution.manifest.v2+json',
].join(', ');

const field = z.string().optional();
const errorsJson = z.object({ errors: z.array(z.unknown()) });
const tokenJson = z.object({ token: field, access_token: field });

export interface RegistryOrder {
  readonly image: string;
  readonly platform: string;
  /** The task's `X-Registry-Auth`. */
  readonly auth: string | undefined;
  readonly config: RegistryConfig;
  readonly signal: AbortSignal;
  readonly memory: RegistryMemory;
  /** The engine's proxy variables. Without them, all connections are direct. */
  readonly proxies?: Readonly<Record<string, string>>;
  readonly certsFolders?: readonly string[];
}

export class RegistryError extends Error {
  readonly failure: RegistryFailure;
  /** The status that shows the failure; 0 if the cause is the connection, or a limit of this client. */
  readonly status: number;

  constructor(failure: RegistryFailure, status: number, message: string, options?: ErrorOptions) {
    super(message, options);
    this.failure = failure;
    this.status = status;
  }
}

function classifyRegistryStatus(status: number): RegistryFailure {
  if (status === 404) return 'absent';
  if (status === 401 || status === 403) return 'denied';
  return status === 408 || status === 429 || status >= 500 ? 'unavailable' : 'unreachable';
}

/** A proxy's 407 says nothing about the registry. */
function refusedWith(status: number): RegistryError {
  const message = `it responds with status ${status}${status === 429 ? ', a rate limit' : ''}`;
  return new RegistryError(classifyRegistryStatus(status), status === 407 ? 0 : status, message);
}

/** The token service has refused the login. Any other `denied` is about the repository. */
export class LoginRefused extends RegistryError {}

interface Endpoint {
  readonly host: string;
  readonly repository: string;
  readonly login: Login;
}

interface Reply {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
}

/** Sends one request, and follows no redirect. */
type Transport<Result extends Reply> = (
  url: URL,
  request: Omit<HttpRequest, 'timeoutMs'>,
) => Promise<Result>;

const readText: Transport<TextResponse> = (url, request) =>
  sendRequest(url, { ...request, timeoutMs: TIMEOUT_MS }, asText(CHAIN_BYTES_MAX));

/** Discards the body. */
const readHead: Transport<Reply> = (url, request) =>
  sendRequest(url, { ...request, timeoutMs: TIMEOUT_MS }, (response) => {
    response.destroy();
    return { status: response.statusCode ?? 0, headers: response.headers };
  });

/** An image in one registry or mirror. */
export interface Repository extends Pick<Registry, 'openBlob'> {
  /** What the image's reference stands for at present. */
  readonly digest: string;
  readonly chain: ManifestChain;
}

const unifyHub = (host: string) => ([`index.${HUB}`, HUB_API].includes(host) ? HUB : host);
const hostOf = (address: string) => address.replace(/^https?:\/\/|\/.*/g, '');

/** Lists where the engine looks for an image, in its order. Only the registry that the login names gets it. */
export function listEndpoints({
  image,
  auth,
  config,
}: Pick<RegistryOrder, 'image' | 'auth' | 'config'>): Endpoint[] {
  const [named, path] = splitRegistry(imageParts(image).name);
  const host = unifyHub(named);
  const given = parseLogin(auth ?? '');
  const login = given && unifyHub(hostOf(given.serveraddress || host)) === host ? given : {};
  if (host !== HUB) return [{ host, repository: path, login }];
  const repository = path.includes('/') ? path : `library/${path}`;
  const mirrors = (config.Mirrors ?? []).map((url) => ({ host: hostOf(url), login: {} }));
  return [...mirrors, { host: HUB_API, login }].map((one) => ({ ...one, repository }));
}

/** Names the quota that an endpoint's requests use. */
export const accountOf = ({ host, login }: Endpoint): string =>
  `${host} ${digestOfText(JSON.stringify(login))}`;

export const fetchChain = (order: RegistryOrder): Promise<ManifestChain> =>
  askEndpoints(order, (registry) => requireChain(registry, order.image, order.platform));

/** Returns no chain if the image has none for this platform that this client can read. */
async function readChain(registry: Registry, pinned: string, platform: string) {
  for (const texts: string[] = []; ;) {
    const { chain, missing } = followChain(pinned, platform, texts);
    if (missing === undefined) return chain;
    texts.push((await registry.read('manifests', missing)).text);
  }
}

async function requireChain(registry: Registry, pinned: string, platform: string) {
  const chain = await readChain(registry, pinned, platform);
  if (chain === undefined) throw new Error(`no usable manifest for ${platform}`);
  return chain;
}

/** @throws RegistryError if the engine pulls by a route that this client cannot take. */
function assertSameRoute({ image, config, proxies = {} }: RegistryOrder): void {
  const [host, path] = splitRegistry(imageParts(image).name);
  // Podman lists the mirrors of `registries.conf` only here, by the prefix that they replace.
  for (const [prefix, { Mirrors }] of Object.entries(config.IndexConfigs ?? {}))
    if (`${unifyHub(host)}/${path}/`.startsWith(`${prefix}/`))
      if (Mirrors?.some((mirror) => !config.Mirrors?.includes(mirror)))
        throw new RegistryError('unreachable', 0, `the engine has its own mirror for ${prefix}`);
  if (Object.values(proxies).some((value) => /^socks\w{0,2}:/i.test(value)))
    throw new RegistryError('unreachable', 0, 'the engine uses a SOCKS proxy');
}

/** Resolves a tag or digest for a download. @throws RegistryError */
export async function openRepository(order: RegistryOrder): Promise<Repository> {
  assertSameRoute(order);
  return askEndpoints(order, async (registry) => {
    const digest = await registry.resolve();
    const chain = await requireChain(registry, `@${digest}`, order.platform);
    return { digest, chain, openBlob: (...call) => registry.openBlob(...call) };
  });
}

/** Returns the digest that the engine would pull, at no cost in quota. @throws RegistryError */
export async function fetchDigest(order: RegistryOrder): Promise<string> {
  assertSameRoute(order);
  return askEndpoints(order, (registry) => registry.resolve());
}

/**
 * Checks each step of a pull: the reference, its manifests, and the storage of its blobs.
 *
 * @param rereadsManifest Manifests are read only once, so a quota that has run out since shows only with this.
 * @throws RegistryError
 */
export async function probeImage(order: RegistryOrder, rereadsManifest: boolean): Promise<void> {
  assertSameRoute(order);
  await askEndpoints(order, async (registry) => {
    await registry.obeyBackoff('GET');
    const digest = await registry.resolve();
    const isCached = registry.hasDocument(digest);
    const chain = await readChain(registry, `@${digest}`, order.platform);
    const { config, layers } = parseManifest(chain?.manifests.at(-1) ?? '') ?? {};
    for (const blob of [config, layers?.at(-1)]) if (blob) await registry.probeBlob(blob.digest);
    if (rereadsManifest && isCached) await registry.fetch('manifests', digest);
  });
}

/**
 * Describes an image as Docker's `GET /distribution/NAME/json` does.
 *
 * @param knownDigest If the tag still has this digest, the result has nothing else, and no manifest is read.
 * @throws RegistryError
 */
export const fetchDistribution = (
  order: RegistryOrder,
  knownDigest?: string,
): Promise<ImageDistribution> =>
  askEndpoints(order, async (registry) => {
    const digest = await registry.resolve();
    if (digest === knownDigest) return { Descriptor: { digest } };
    const { text, mediaType } = await registry.read('manifests', digest);
    const document = parseManifest(text);
    if (document === undefined) throw new Error('it sends no usable manifest');
    const Platforms = document.manifests?.flatMap(({ platform }) => platform ?? []) ?? [];
    if (document.config) {
      // Like Docker, this leaves out the platform of an image whose configuration cannot be read.
      const config = await registry.read('blobs', document.config.digest).catch(() => undefined);
      const { data } = platformJson.safeParse(parseJson(config?.text ?? ''));
      if (data !== undefined) Platforms.push(data);
    }
    return { Descriptor: { mediaType, digest, size: Buffer.byteLength(text) }, Platforms };
  });

/** @throws RegistryError of the last endpoint, which is the registry itself. */
async function askEndpoints<Result>(
  order: RegistryOrder,
  ask: (registry: Registry) => Promise<Result>,
): Promise<Result> {
  let failure: unknown;
  for (const endpoint of listEndpoints(order)) {
    try {
      return await ask(new Registry(endpoint, order));
    } catch (cause) {
      const error =
        cause instanceof RegistryError ? cause : new RegistryError('unreachable', 0, '', { cause });
      error.message = `${endpoint.host}: ${describeError(cause)}`;
      failure = error;
    }
  }
  throw failure;
}

class Registry {
  readonly #endpoint: Endpoint;
  readonly #order: RegistryOrder;
  readonly #account: string;
  #scheme: 'https' | 'http' = 'https';
  #authorization: string | undefined;
  #tls: ReturnType<typeof readCertificates> | undefined;
  /** By host. The check may need a DNS query. */
  readonly #insecure = new Map<string, Promise<boolean>>();
  /** Once the registry has responded, a failed connection counts as `unavailable` instead of `unreachable`. */
  #hasResponded = false;

  constructor(endpoint: Endpoint, order: RegistryOrder) {
    this.#endpoint = endpoint;
    this.#order = order;
    this.#account = accountOf(endpoint);
  }

  /** Returns the digest of the order's reference. Registries count a GET of a manifest as a pull, but not a HEAD. */
  async resolve(): Promise<string> {
    const { tagOrDigest: reference } = imageParts(this.#order.image);
    const { status, headers } = await this.#request('HEAD', `manifests/${reference}`, readHead);
    if (status === 200 && reference.includes(':')) return reference;
    const { data: digest } = digestSchema.safeParse(headers['docker-content-digest']);
    if (status === 200 && digest !== undefined) return digest;
    const { failure } = refusedWith(status);
    // Some registries do not implement HEAD, or send no digest. A GET that finds nothing is not counted.
    if (status !== 501 && (failure === 'denied' || failure === 'unavailable'))
      throw refusedWith(status);
    return digestOfText((await this.fetch('manifests', reference)).text);
  }

  hasDocument(digest: string): boolean {
    return this.#order.memory.findDocument(this.#nameOf(digest)) !== undefined;
  }

  /** Asks the registry only for a document that this node has not read before. */
  async read(kind: 'manifests' | 'blobs', digest: string): Promise<RegistryDocument> {
    return this.#order.memory.findDocument(this.#nameOf(digest)) ?? this.fetch(kind, digest);
  }

  /** @param reference A tag, or a digest, which the text must have. */
  async fetch(kind: 'manifests' | 'blobs', reference: string): Promise<RegistryDocument> {
    const { status, headers, text } = await this.#request('GET', `${kind}/${reference}`, readText);
    if (status === 404 && !errorsJson.safeParse(parseJson(text)).success)
      await this.#assertIsRegistry();
    if (status !== 200) throw refusedWith(status);
    const digest = digestOfText(text);
    if (text === '' || (reference.includes(':') && digest !== reference))
      throw new Error('the manifest is too large, or does not match its digest');
    const document = { text, mediaType: headers['content-type'] };
    this.#order.memory.keepDocument(this.#nameOf(digest), document);
    return document;
  }

  /** A reverse proxy without its backend responds to everything with 404, but a registry always has `/v2/`. */
  async #assertIsRegistry(): Promise<void> {
    const url = new URL(`${this.#scheme}://${this.#endpoint.host}/v2/`);
    const { status } = await this.#send(url, readHead, {
      method: 'GET',
      authorization: this.#authorization,
      headers: {},
    });
    if (status === 404)
      throw new RegistryError(
        'unreachable',
        status,
        'no registry responds there: /v2/ has the status 404',
      );
    if (status !== 200 && status !== 401) throw refusedWith(status);
  }

  /** Requests one byte. Whatever a storage host responds, it cannot tell whether the image exists. */
  async probeBlob(digest: string): Promise<void> {
    const { status, hasLeftOrigin } = await this.#request('GET', `blobs/${digest}`, readHead, {
      range: 'bytes=0-0',
    });
    if (status === 200 || status === 206) return;
    if (!hasLeftOrigin) throw refusedWith(status);
    throw new RegistryError('unavailable', status, `its storage responds with status ${status}`);
  }

  /** Waits for a backoff that is about to end, and otherwise repeats the refusal that started it. */
  async obeyBackoff(method: 'GET' | 'HEAD'): Promise<void> {
    const { memory, signal } = this.#order;
    const latestMs = performance.now() + BACKOFF_WAIT_MS_MAX;
    for (;;) {
      const backoff = memory.findBackoff(this.#account, method, performance.now());
      if (backoff === undefined) return;
      if (backoff.untilMs > latestMs) throw refusedWith(backoff.status);
      await delay(Math.max(1, backoff.untilMs - performance.now()), undefined, { signal });
    }
  }

  /**
   * Requests a blob from `offset` on (RFC 9110 §14). The caller verifies it, and aborts `signal` when it is done.
   *
   * @returns The body, and its offset, which is 0 if the registry ignores ranges.
   */
  async openBlob(digest: string, offset: number, idleMsMax: number, signal: AbortSignal) {
    const { status, headers, response } = await this.#request(
      'GET',
      `blobs/${digest}`,
      async (url, request) => {
        const response = await sendRequest(url, { ...request, timeoutMs: idleMsMax }, (one) => one);
        const { statusCode: status = 0, headers } = response;
        if (status >= 300) response.destroy();
        else onAbort(signal, () => response.destroy());
        return { status, headers, response };
      },
      offset > 0 ? { range: `bytes=${offset}-` } : {},
    );
    const isRest = status === 206 && headers['content-range']?.startsWith(`bytes ${offset}-`);
    if (status !== 200 && !isRest) throw new Error(`the registry responds with status ${status}`);
    return { offset: isRest ? offset : 0, chunks: watchPauses(response, idleMsMax) };
  }

  #nameOf(digest: string): string {
    return `${this.#endpoint.host}/${this.#endpoint.repository}@${digest}`;
  }

  #isInsecure(host: string): Promise<boolean> {
    return this.#insecure.getOrInsertComputed(host, () => isInsecure(host, this.#order.config));
  }

  #noteResponse(method: 'GET' | 'HEAD', { status, headers }: Reply): void {
    const response = { status, retryAfterMs: readRetryAfterMs(headers, Date.now()) };
    this.#order.memory.noteResponse(this.#account, method, response, performance.now());
  }

  /** Negotiates the scheme and the authorization, and obeys the registry's backoff. */
  async #request<Result extends Reply>(
    method: 'GET' | 'HEAD',
    path: string,
    transport: Transport<Result>,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<Result & { readonly hasLeftOrigin: boolean }> {
    await this.obeyBackoff(method);
    const { host, repository } = this.#endpoint;
    const send = () =>
      this.#send(new URL(`${this.#scheme}://${host}/v2/${repository}/${path}`), transport, {
        method,
        authorization: this.#authorization,
        headers,
      });
    let reply = await send().catch(async (error) => {
      // An engine also tries HTTPS first. A port that drops packets does so for both schemes.
      const isSamePortSilent = error instanceof RequestTimeout && /:\d+$/.test(host);
      if (this.#hasResponded || isSamePortSilent || !(await this.#isInsecure(host))) throw error;
      this.#scheme = 'http';
      return send();
    });
    if (reply.status === 401 && !reply.hasLeftOrigin) {
      this.#authorization = await this.#answer(reply.headers['www-authenticate'] ?? '');
      reply = await send();
    }
    this.#noteResponse(method, reply);
    return reply;
  }

  /** Returns the value of `Authorization` that a challenge asks for. */
  async #answer(challenge: string): Promise<string | undefined> {
    const { login, repository } = this.#endpoint;
    const { username, password = '', identitytoken, registrytoken } = login;
    const basic = username
      ? `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}`
      : undefined;
    const [, bearer] = /(?:^|,)\s*bearer\s(.*)/i.exec(challenge) ?? [];
    if (bearer === undefined) return basic;
    if (registrytoken) return `Bearer ${registrytoken}`;
    const parameters = [...bearer.matchAll(/\b(realm|service)=(?:"([^"]*)"|([^\s,]*))/gi)];
    const read = (name: 'realm' | 'service') => {
      const match = parameters.find(([, key]) => key?.toLowerCase() === name);
      return match?.[2] ?? match?.[3] ?? '';
    };
    const realm = new URL(read('realm'));
    const query = { service: read('service'), scope: `repository:${repository}:pull` };
    const form = identitytoken
      ? { ...query, grant_type: 'refresh_token', refresh_token: identitytoken, client_id: 'shoal' }
      : undefined;
    if (form === undefined)
      for (const [name, value] of Object.entries(query)) realm.searchParams.set(name, value);
    const reply = await (form
      ? this.#send(realm, readText, { form: String(new URLSearchParams(form)) })
      : this.#send(realm, readText, { authorization: basic }));
    const { data } = tokenJson.safeParse(parseJson(reply.text));
    const token = data?.token || data?.access_token;
    if (reply.status === 200 && token) return `Bearer ${token}`;
    // Every request needs a token, also a HEAD.
    this.#noteResponse('HEAD', reply);
    const message = `its token service gives no token, with status ${reply.status}`;
    if (classifyRegistryStatus(reply.status) === 'denied')
      throw new LoginRefused('denied', reply.status, message);
    throw new RegistryError('unavailable', reply.status, message);
  }

  /** Follows redirects. After one to another origin, it sends neither `authorization` nor `form`. */
  async #send<Result extends Reply>(
    first: URL,
    transport: Transport<Result>,
    request: {
      readonly method?: 'GET' | 'HEAD';
      readonly authorization?: string | undefined;
      readonly form?: string;
      readonly headers?: Readonly<Record<string, string>>;
    },
  ): Promise<Result & { readonly hasLeftOrigin: boolean }> {
    const { method = 'GET', authorization, form } = request;
    const { signal, proxies = {}, certsFolders = CERTS_FOLDERS } = this.#order;
    const { host } = this.#endpoint;
    this.#tls ??= readCertificates(certsFolders.map((folder) => join(folder, host)));
    const { ca, ...client } = await this.#tls;
    let [url, hasLeftOrigin] = [first, false];
    for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
      const isOwn = url.host === new URL(`${url.protocol}//${host}`).host;
      const isSecure = !(await this.#isInsecure(isOwn ? host : url.host));
      if (url.protocol !== 'https:' && (isSecure || url.protocol !== 'http:'))
        throw new Error(`${url.host} is no insecure registry of the engine, so it needs HTTPS`);
      hasLeftOrigin ||= url.origin !== first.origin;
      const body = hasLeftOrigin ? undefined : form;
      const headers = {
        accept: `${ACCEPT}, application/json`,
        'user-agent': 'shoal',
        ...request.headers,
        ...(authorization && !hasLeftOrigin && { authorization }),
        ...(body && { 'content-type': 'application/x-www-form-urlencoded' }),
      };
      const tls = { ca, rejectUnauthorized: isSecure, ...(isOwn && client) };
      const options = { method: body ? 'POST' : method, headers, body, signal, ...tls };
      const reply = await transport(url, { ...options, proxy: findProxy(url, proxies) }).catch(
        (error) => {
          if (!this.#hasResponded) throw error;
          const message = `the connection to ${url.host} failed: ${describeError(error)}`;
          throw new RegistryError('unavailable', 0, message);
        },
      );
      this.#hasResponded = true;
      const { location } = reply.headers;
      if (Math.floor(reply.status / 100) !== 3 || !location) return { ...reply, hasLeftOrigin };
      url = new URL(location, url);
    }
    throw new Error('it redirects too often');
  }
}

/** An engine knows an insecure registry by its name, or by a subnet that has one of its addresses. */
async function isInsecure(host: string, config: RegistryConfig): Promise<boolean> {
  const named = config.IndexConfigs?.[unifyHub(host)];
  if (named !== undefined) return !named.Secure;
  const subnets = (config.InsecureRegistryCIDRs ?? []).filter((one) => ipaddr.isValidCIDR(one));
  if (subnets.length === 0) return false;
  const found = await lookup(host.replace(/:\d+$|[[\]]/g, ''), { all: true }).catch(() => []);
  return found.some(({ address }) => {
    const ip = ipaddr.parse(address);
    return subnets
      .map((one) => ipaddr.parseCIDR(one))
      .some((subnet) => subnet[0].kind() === ip.kind() && ip.match(subnet));
  });
}

/** In an engine's folder for a registry, `*.crt` are roots, and `NAME.cert` with `NAME.key` is the client's certificate. */
async function readCertificates(folders: readonly string[]) {
  const paths: string[] = [];
  for (const folder of folders)
    for (const name of await readdir(folder).catch(() => [])) paths.push(join(folder, name));
  const read = (path: string) => readFile(path, 'utf8').catch(() => '');
  const roots = [...SYSTEM_ROOTS, ...paths.filter((path) => path.endsWith('.crt'))];
  const ca = [...rootCertificates, ...(await Promise.all(roots.map(read)))].filter(Boolean);
  const cert = paths.find((path) => path.endsWith('.cert'));
  if (cert === undefined) return { ca };
  return { ca, cert: await read(cert), key: await read(cert.replace(/cert$/, 'key')) };
}
