import type { TLSSocket } from 'node:tls';
import { Emitter } from '../../base/emitter.js';
import type { Logger } from '../../base/logger.js';
import { SwarmError } from '../../model/swarm-error.js';
import type { Session } from '../dispatch/index.js';
import {
  adoptTrust,
  type NodeIdentity,
  renewalReason,
  renewIdentity,
  rotationDelayMs,
  type SaveOptions,
  saveIdentity,
  showsNewRoot,
} from '../identity/index.js';
import type { ControlAddress } from '../wire/model.js';

const CHECK_INTERVAL_MS = 60_000;
/** Least time between two renewals. */
const RETRY_MS = 2_000;
/** The same after a renewal that failed or changed nothing. */
const RETRY_SOON_MS = 500;

export interface RenewalConfig {
  readonly identity: NodeIdentity;
  readonly dataDir: string;
  readonly log: Logger;
  /** How to store the node's private key. */
  readonly saveOptions: () => SaveOptions;
  /** While this node runs a manager it keeps a manager's certificate, also after a demotion. */
  readonly isManager: () => boolean;
}

/** Renews the node's certificate by age, and when the node's role or the root CA changes. */
export class Renewal {
  readonly #config: RenewalConfig;
  readonly #fraction = Math.random();
  readonly #renewed = new Emitter<[NodeIdentity]>();
  readonly onIdentity = this.#renewed.on;
  #session: Session | undefined;
  #identity: NodeIdentity;
  #renewing: Promise<void> | undefined;
  #saving: Promise<void> = Promise.resolve();
  #notBeforeMs = 0;
  /** Index of the next manager to try. */
  #attempt = 0;
  #timer: NodeJS.Timeout | undefined;
  #stopped = false;

  constructor(config: RenewalConfig) {
    this.#config = config;
    this.#identity = config.identity;
  }

  /** Follows the assignments of `session` until it ends. Reopens it after each renewal. */
  start(session: Session): void {
    this.#session = session;
    // The managers learn the certificate's issuer when a session opens.
    this.onIdentity(() => session.reopen());
    const interval = setInterval(() => this.#check(), CHECK_INTERVAL_MS);
    interval.unref();
    const unsubscribe = session.onChange(() => this.#check());
    session.onEnd(() => {
      this.#stopped = true;
      clearInterval(interval);
      clearTimeout(this.#timer);
      unsubscribe();
    });
  }

  get identity(): NodeIdentity {
    return this.#identity;
  }

  /**
   * Credentials for a connection to `remote`, renewed first if due.
   * @throws SwarmError if the manager refuses the renewal.
   */
  async credentials(remote: ControlAddress): Promise<NodeIdentity> {
    if (this.#reason() !== undefined && performance.now() >= this.#notBeforeMs)
      await this.#renew(remote);
    return this.#identity;
  }

  /** Renews if the manager's certificate is from a new root CA. @returns True if renewed. */
  async renewedFor(socket: TLSSocket, remote: ControlAddress): Promise<boolean> {
    if (!showsNewRoot(this.#identity, socket) || performance.now() < this.#notBeforeMs)
      return false;
    const before = this.#identity;
    await this.#renew(remote);
    return this.#identity !== before;
  }

  /** Resolves when a running renewal has finished. */
  async finished(): Promise<void> {
    await this.#renewing?.catch(() => {});
  }

  /** Schedules a renewal if one is due. Renewals for a new root CA are spread over all nodes. */
  #check(): void {
    void this.#adoptRoots();
    const reason = this.#reason();
    if (reason === undefined || this.#timer !== undefined || this.#stopped) return;
    const nodes = this.#session?.tables?.nodes.size ?? 1;
    const spreadMs = reason === 'root' ? rotationDelayMs(nodes, this.#fraction) : 0;
    const waitMs = Math.max(spreadMs, this.#notBeforeMs - performance.now(), 0);
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      void this.#renewAnywhere().finally(() => this.#check());
    }, waitMs);
    this.#timer.unref();
  }

  /** Tries one manager, that of the current session first. */
  async #renewAnywhere(): Promise<void> {
    const current = this.#session?.remote;
    const remotes = [...(current ? [current] : []), ...(this.#session?.managers() ?? [])];
    const remote = remotes[this.#attempt++ % Math.max(1, remotes.length)];
    if (remote === undefined) return;
    const before = this.#identity;
    try {
      await this.#renew(remote);
    } catch (error) {
      this.#config.log.warn({ remote, err: error }, 'certificate renewal refused');
    }
    if (this.#identity !== before) this.#attempt = 0;
  }

  #reason(): 'role' | 'root' | 'age' | undefined {
    const tables = this.#session?.tables;
    const role = tables?.nodes.get(this.#identity.nodeId)?.role;
    const keepsRole = role === 'worker' && this.#config.isManager();
    return renewalReason(this.#identity, {
      nowMs: this.#session?.clock.nowMs() ?? Date.now(),
      fraction: this.#fraction,
      role: keepsRole ? undefined : role,
      caPem: tables?.cluster.rootCaPem,
    });
  }

  /** Trusts the root CAs in the assignments at once, before the certificate is renewed. */
  async #adoptRoots(): Promise<void> {
    const caPem = this.#session?.tables?.cluster.rootCaPem;
    if (caPem === undefined || caPem === this.#identity.caPem) return;
    const adopted = adoptTrust(this.#identity, caPem);
    if (adopted === undefined) return;
    this.#identity = adopted;
    this.#saving = this.#saving.then(async () => {
      if (this.#identity !== adopted) return;
      await saveIdentity(this.#config.dataDir, adopted, this.#config.saveOptions());
    });
    await this.#saving.catch(() => {});
  }

  #renew(remote: ControlAddress): Promise<void> {
    this.#renewing ??= this.#requestCertificate(remote).finally(() => {
      this.#renewing = undefined;
      const retryMs = this.#reason() === undefined ? RETRY_MS : RETRY_SOON_MS;
      this.#notBeforeMs = performance.now() + retryMs;
    });
    return this.#renewing;
  }

  async #requestCertificate(remote: ControlAddress): Promise<void> {
    const { log, dataDir, saveOptions } = this.#config;
    try {
      // A pending save would overwrite the new certificate with the old one.
      await this.#saving.catch(() => {});
      this.#identity = await renewIdentity(this.#identity, remote, dataDir, saveOptions());
      const { expiresAtMs, role } = this.#identity;
      log.info({ expiresAtMs, role }, 'certificate renewed');
    } catch (error) {
      if (error instanceof SwarmError && error.code !== 'SWARM_NO_MANAGER') throw error;
      log.warn({ remote, err: error }, 'certificate renewal failed: retrying');
      return;
    }
    if (!this.#stopped) this.#renewed.emit(this.#identity);
  }
}
