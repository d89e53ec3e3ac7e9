import { errorMessage } from '../../../base/error.ts';
import { RequestTimeout } from '../../../base/io/http-request.ts';
import { splitRegistry } from '../../../model/image-name.ts';
import { classifyApiStatus, LOOK_UP_MS_MAX } from '../../../model/registry-outcome.ts';
import {
  EngineError,
  type EngineImages,
  type ImageDistribution,
  type ProbeOrder,
  type RegistryFault,
  type RegistryProbe,
  type RegistrySettings,
} from '../../../runtime/index.ts';
import { RegistryMemory } from '../core/registry-memory.ts';
import {
  accountOf,
  fetchDigest,
  fetchDistribution,
  LoginRefused,
  listEndpoints,
  probeImage,
  RegistryError,
  type RegistryOrder,
} from './registry.ts';

/** Podman takes seconds to report its settings, and meanwhile downloads bytes that a takeover discards. */
const SETTINGS_MS = 600_000;

type Variables = Readonly<Record<string, string | undefined>>;
type Settings = RegistrySettings & { readonly platform: string };

export type LookUp =
  { readonly failure?: undefined; readonly found: ImageDistribution } | RegistryFault;

/** A node's only way to registries. It takes the engine's route, and shares manifests and backoffs between all callers. */
export class Registries implements RegistryProbe {
  readonly #findEngine: () => EngineImages | undefined;
  readonly #env: Variables;
  readonly #memory = new RegistryMemory();
  #settings: { readonly atMs: number; readonly value: Promise<Settings> } | undefined;

  /** @param env The agent's environment. */
  constructor(findEngine: () => EngineImages | undefined, env: Variables) {
    this.#findEngine = findEngine;
    this.#env = env;
  }

  /** Adds what the functions of `registry.ts` need to an order. @throws EngineError */
  async complete({ image, auth, signal }: ProbeOrder): Promise<RegistryOrder> {
    return { image, auth, signal, memory: this.#memory, ...(await this.#readSettings()) };
  }

  /**
   * Resolves an image to its digest and platforms. It never rejects.
   *
   * @param knownDigest See `fetchDistribution`.
   */
  async lookUp(image: string, auth: string | undefined, knownDigest?: string): Promise<LookUp> {
    const order = { image, auth, signal: AbortSignal.timeout(LOOK_UP_MS_MAX) };
    try {
      const found = await this.#ask(order, (whole) =>
        fetchDistribution(whole, knownDigest).catch((error) => this.#askEngine(whole, error)),
      );
      return { found };
    } catch (error) {
      const fault = toFault(error);
      return isMissingOnHub(order, error) ? { ...fault, failure: 'absent' } : fault;
    }
  }

  async isBackingOff(order: Omit<ProbeOrder, 'signal'>): Promise<boolean> {
    return listEndpoints({ ...order, config: {} }).some(
      (one) => this.#memory.findBackoff(accountOf(one), 'GET', performance.now()) !== undefined,
    );
  }

  findDigest(order: ProbeOrder): Promise<string | undefined> {
    return this.#ask(order, fetchDigest).catch(() => undefined);
  }

  probe(order: Parameters<RegistryProbe['probe']>[0]): Promise<RegistryFault | undefined> {
    return this.#ask(order, (whole) => probeImage(whole, order.rereadsManifest)).then(
      () => undefined,
      toFault,
    );
  }

  async #ask<Result>(order: ProbeOrder, ask: (whole: RegistryOrder) => Promise<Result>) {
    try {
      return await ask(await this.complete(order));
    } catch (error) {
      // The user may be about to correct the engine's settings.
      if (toFault(error).failure === 'unreachable') this.#settings = undefined;
      throw error;
    }
  }

  /** Docker may have a route that the agent lacks, such as a SOCKS proxy. Its look-up counts as a pull. */
  async #askEngine(order: RegistryOrder, own: RegistryError): Promise<ImageDistribution> {
    const { image, auth, signal, proxies = {} } = order;
    const hasProxy = Boolean(proxies['HTTPS_PROXY'] || proxies['HTTP_PROXY']);
    // On the same route, the engine would only wait as long again.
    if (own.status !== 0 || (own.cause instanceof RequestTimeout && !hasProxy)) throw own;
    const found = await this.#findEngine()
      ?.distribution(image, auth, signal)
      .catch((error) => {
        const status = error instanceof EngineError ? error.status : 0;
        const failure = classifyApiStatus(status);
        if (failure === 'unreachable') throw own;
        throw new (status === 401 ? LoginRefused : RegistryError)(failure, status, error.message);
      });
    if (found === undefined) throw own;
    return found;
  }

  async #readSettings(): Promise<Settings> {
    const engine = this.#findEngine();
    if (engine === undefined) return { platform: '', config: {}, proxies: {} };
    const atMs = performance.now();
    if (this.#settings && atMs - this.#settings.atMs < SETTINGS_MS) return this.#settings.value;
    const value = Promise.all([engine.platform(), engine.registrySettings()]).then(
      ([platform, { config, proxies }]) => ({
        platform,
        config,
        proxies: restoreLogins(proxies, this.#env),
      }),
    );
    this.#settings = { atMs, value };
    value.catch(() => {
      this.#settings = undefined;
    });
    return value;
  }
}

function toFault(error: unknown): RegistryFault {
  const reason = errorMessage(error);
  if (!(error instanceof RegistryError))
    return { failure: 'unreachable', reason, isResponse: false };
  return { failure: error.failure, reason, isResponse: error.status !== 0 };
}

/**
 * Docker Hub denies access to a repository that does not exist, as it does to a private one. But it has no private
 * repository for a name without an owner, and would show a user's own to their login.
 */
function isMissingOnHub({ image, auth }: ProbeOrder, error: unknown): boolean {
  if (!(error instanceof RegistryError) || error instanceof LoginRefused) return false;
  const [hub] = listEndpoints({ image, auth, config: {} });
  if (error.failure !== 'denied' || !/^(?:index\.)?docker\.io$/.test(splitRegistry(image)[0]))
    return false;
  const { username, identitytoken } = hub?.login ?? {};
  return Boolean(username || identitytoken || hub?.repository.startsWith('library/'));
}

/** Docker masks the login of its proxy. The agent's own variable has it, if that names the same proxy. */
function restoreLogins(proxies: Settings['proxies'], env: Variables): Settings['proxies'] {
  const addressOf = (url: string) => url.replace(/^\w+:\/\//, '').replace(/^.*@|\/$/g, '');
  const restored = Object.entries(proxies).map(([name, value]) => {
    const own = env[name] || env[name.toLowerCase()] || '';
    const isMasked = value.includes('xxxxx@') && addressOf(own) === addressOf(value);
    return [name, isMasked ? own : value];
  });
  return Object.fromEntries(restored);
}
