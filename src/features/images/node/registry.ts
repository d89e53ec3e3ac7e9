/** This file reads manifests and blobs from a registry (OCI Distribution Specification, and Docker's token authentication). */

import { lookup } from 'node:dns/promises';
import { readdir, readFile } from 'node:fs/promises';
import type { IncomingHttpHeaders } from 'node:http';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import ipaddr from 'ipaddr.js';
import * as z from 'zod';
import { onAbort } from '../../../base/io/abort-with.ts';
import {
  asText,
  describeError,
  type HttpRequest,
  sendRequest,
  type TextResponse,
} from '../../../base/io/http-request.ts';
import { watchPauses } from '../../../base/io/watch-pauses.ts';
import { parseJson } from '../../../base/json.ts';
import { findProxy } from '../../../base/proxy-variables.ts';
import { splitRegistry } from '../../../model/image-name.ts';
import { type Login, parseLogin } from '../../../model/registry-login.ts';
import { type ImageDistribution, imageParts, type RegistryConfig } from '../../../runtime/index.ts';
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
const TIMEOUT_MS = 10_000;
const REDIRECTS_MAX = 4;
const ACCEPT = [
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
  'application/vnd.docker.distribution.manifest.v2+json',
].join(', ');

const field = z.string().optional();
const tokenJson = z.object({ token: field, access_token: field });

export interface RegistryOrder {
  readonly image: string;
  readonly platform: string;
  /** The task's `X-Registry-Auth`. */
  readonly auth: string | undefined;
  readonly config: RegistryConfig;
  readonly signal: AbortSignal;
  /** The engine's proxy variables. Without them, all connections are direct. */
  readonly proxies?: Readonly<Record<string, string>>;
  readonly certsFolders?: readonly string[];
}

type Access = Omit<RegistryOrder, 'platform'>;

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

export const fetchChain = (order: RegistryOrder): Promise<ManifestChain> =>
  askEndpoints(order, (registry) => readChain(registry, order.image, order.platform, []));

async function readChain(registry: Registry, pinned: string, platform: string, texts: string[]) {
  for (;;) {
    const { chain, missing } = followChain(pinned, platform, texts);
    if (chain !== undefined) return chain;
    if (missing === undefined) throw new Error(`no usable manifest for ${platform}`);
    texts.push((await registry.read('manifests', missing)).text);
  }
}

/** Resolves a tag or digest for a download. @throws Error, also if the engine takes a route that this client cannot. */
export async function openRepository(order: RegistryOrder): Promise<Repository> {
  const { image, platform, config, proxies = {} } = order;
  const [host, path] = splitRegistry(imageParts(image).name);
  // Podman lists the mirrors of `registries.conf` only here, by the prefix that they replace.
  for (const [prefix, { Mirrors }] of Object.entries(config.IndexConfigs ?? {}))
    if (`${unifyHub(host)}/${path}/`.startsWith(`${prefix}/`))
      if (Mirrors?.some((mirror) => !config.Mirrors?.includes(mirror)))
        throw new Error(`the engine has its own mirror for ${prefix}`);
  if (Object.values(proxies).some((value) => /^socks\w{0,2}:/i.test(value)))
    throw new Error('the engine uses a SOCKS proxy');
  return askEndpoints(order, async (registry) => {
    const { text } = await registry.read('manifests', imageParts(image).tagOrDigest);
    const digest = digestOfText(text);
    const chain = await readChain(registry, `@${digest}`, platform, [text]);
    return { digest, chain, openBlob: (...call) => registry.openBlob(...call) };
  });
}

/** Describes an image as Docker's `GET /distribution/NAME/json` does. */
export const fetchDistribution = (order: Access): Promise<ImageDistribution> =>
  askEndpoints(order, async (registry) => {
    const { text, headers } = await registry.read('manifests', imageParts(order.image).tagOrDigest);
    const document = parseManifest(text);
    if (document === undefined) throw new Error('it sends no usable manifest');
    const Platforms = document.manifests?.flatMap(({ platform }) => platform ?? []) ?? [];
    if (document.config) {
      const config = await registry.read('blobs', document.config.digest).catch(() => undefined);
      const { data } = platformJson.safeParse(parseJson(config?.text ?? ''));
      if (data !== undefined) Platforms.push(data);
    }
    const [mediaType, size] = [headers['content-type'], Buffer.byteLength(text)];
    return { Descriptor: { mediaType, digest: digestOfText(text), size }, Platforms };
  });

/** @throws Error with the reason of the last endpoint. */
async function askEndpoints<Result>(
  order: Access,
  ask: (registry: Registry) => Promise<Result>,
): Promise<Result> {
  let failure = '';
  for (const endpoint of listEndpoints(order)) {
    try {
      return await ask(new Registry(endpoint, order));
    } catch (error) {
      failure = `${endpoint.host}: ${describeError(error)}`;
    }
  }
  throw new Error(failure);
}

class Registry {
  readonly #endpoint: Endpoint;
  readonly #order: Access;
  #scheme: 'https' | 'http' = 'https';
  #authorization: string | undefined;
  #tls: ReturnType<typeof readCertificates> | undefined;

  constructor(endpoint: Endpoint, order: Access) {
    this.#endpoint = endpoint;
    this.#order = order;
  }

  /** @param reference A tag, or a digest, which the text must have. */
  async read(kind: 'manifests' | 'blobs', reference: string): Promise<TextResponse> {
    const reply = await this.#get(`${kind}/${reference}`, readText);
    if (reply.status !== 200) throw new Error(`it answers with status ${reply.status}`);
    if (!reference.includes(':') || digestOfText(reply.text) === reference) return reply;
    throw new Error('the manifest is too large, or does not match its digest');
  }

  /**
   * Requests a blob from `offset` on (RFC 9110 §14). The caller verifies it, and aborts `signal` when it is done.
   *
   * @returns The body, and its offset, which is 0 if the registry ignores ranges.
   */
  async openBlob(digest: string, offset: number, idleMsMax: number, signal: AbortSignal) {
    const { status, headers, response } = await this.#get(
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

  /** Negotiates the scheme and the authorization. */
  async #get<Result extends Reply>(
    path: string,
    transport: Transport<Result>,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<Result> {
    const { host, repository } = this.#endpoint;
    const get = () =>
      this.#send(new URL(`${this.#scheme}://${host}/v2/${repository}/${path}`), transport, {
        authorization: this.#authorization,
        headers,
      });
    let reply = await get().catch(async (error) => {
      // An engine also tries HTTPS first.
      if (this.#scheme === 'http' || !(await isInsecure(host, this.#order.config))) throw error;
      this.#scheme = 'http';
      return get();
    });
    if (reply.status === 401 && !reply.hasLeftOrigin) {
      this.#authorization = await this.#answer(reply.headers['www-authenticate'] ?? '');
      reply = await get();
    }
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
    throw new Error(`its token service gives no token, with status ${reply.status}`);
  }

  /** Follows redirects. After one to another origin, it sends neither `authorization` nor `form`. */
  async #send<Result extends Reply>(
    first: URL,
    transport: Transport<Result>,
    request: {
      readonly authorization?: string | undefined;
      readonly form?: string;
      readonly headers?: Readonly<Record<string, string>>;
    },
  ): Promise<Result & { readonly hasLeftOrigin: boolean }> {
    const { authorization, form } = request;
    const { config, signal, proxies = {}, certsFolders = CERTS_FOLDERS } = this.#order;
    const { host } = this.#endpoint;
    this.#tls ??= readCertificates(certsFolders.map((folder) => join(folder, host)));
    const { ca, ...client } = await this.#tls;
    let [url, hasLeftOrigin] = [first, false];
    for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
      const isOwn = url.host === new URL(`${url.protocol}//${host}`).host;
      const isSecure = !(await isInsecure(isOwn ? host : url.host, config));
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
      const options = { method: body ? 'POST' : 'GET', headers, body, signal, ...tls };
      const reply = await transport(url, { ...options, proxy: findProxy(url, proxies) });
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
