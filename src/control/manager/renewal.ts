import type { TLSSocket } from 'node:tls';
import { Emitter } from '../../base/emitter.ts';
import { errorMessage } from '../../base/error.ts';
import { addHousekeeping } from '../../base/io/housekeeping.ts';
import { SingleFlight } from '../../base/io/single-flight.ts';
import type { Logger } from '../../base/logger.ts';
import { SwarmError } from '../../model/swarm-error.ts';
import type { Session } from '../dispatch/index.ts';
import {
  adoptTrust,
  type NodeIdentity,
  renewalReason,
  renewIdentity,
  rotationDelayMs,
  type SaveOptions,
  saveIdentity,
  showsNewRoot,
} from '../identity/index.ts';
import type { ControlAddress } from '../wire/model.ts';
import { renewOwnIdentity } from './manager-ca.ts';
import type { ManagerGroup } from './manager-group.ts';

/** Least time between two renewals. */
const RETRY_MS = 2_000;
/** The same after a renewal that failed or changed nothing. */
const RETRY_SOON_MS = 500;
/** Limit of the backoff after failures. A connection attempt of the session does not wait for it. */
const BACKOFF_MS_MAX = 60_000;
/** Each cause of failure is logged once until a renewal succeeds. */
const LOGGED_CAUSES_MAX = 32;

export interface RenewalConfig {
  readonly identity: NodeIdentity;
  readonly dataDir: string;
  readonly log: Logger;
  /** How to store the node's private key. */
  readonly saveOptions: () => SaveOptions;
  /** While this node runs a manager it keeps a manager's certificate, also after a demotion. */
  readonly isManager: () => boolean;
  /** The manager on this node, which renews its own certificate by age. */
  readonly localGroup?: (() => ManagerGroup | undefined) | undefined;
}

/** Renews the node's certificate when it is old or not valid yet, and when the node's role or the root CA changes. */
export class Renewal {
  readonly #config: RenewalConfig;
  readonly #fraction = Math.random();
  readonly #renewed = new Emitter<[NodeIdentity]>();
  readonly onIdentity = this.#renewed.on;
  #session: Session | undefined;
  #identity: NodeIdentity;
  readonly #renewing = new SingleFlight<void>();
  #saving: Promise<void> = Promise.resolve();
  #notBeforeMs = 0;
  /** Index of the next manager to try. */
  #attempt = 0;
  /** Consecutive failures of scheduled renewals. */
  #failures = 0;
  readonly #loggedCauses = new Set<string>();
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
    const stops = [
      // Polls, because timers do not follow a step of the clock.
      addHousekeeping(() => this.#check()),
      session.onQuorum((hasQuorum) => hasQuorum && this.#skipBackoff()),
      session.onChange(() => this.#check()),
    ];
    session.onEnd(() => {
      this.#stopped = true;
      clearTimeout(this.#timer);
      for (const stop of stops) stop();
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
    await this.#renewing.current?.catch(() => {});
  }

  #skipBackoff(): void {
    if (this.#failures === 0) return;
    this.#failures = 0;
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /** Schedules a renewal if one is due. Renewals for a new root CA are spread over all nodes. */
  #check(): void {
    void this.#adoptRoots();
    const reason = this.#reason();
    if (reason === undefined || this.#timer !== undefined || this.#stopped) return;
    const nodes = this.#session?.tables?.nodes.size ?? 1;
    const spreadMs = reason === 'root' ? rotationDelayMs(nodes, this.#fraction) : 0;
    const backoffMs = Math.min(BACKOFF_MS_MAX, (RETRY_SOON_MS * (2 ** this.#failures - 1)) / 2);
    const waitMs = Math.max(spreadMs, backoffMs, this.#notBeforeMs - performance.now());
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      void this.#renewAnywhere().finally(() => this.#check());
    }, waitMs);
    this.#timer.unref();
  }

  /** Tries one manager, that of the current session first. */
  async #renewAnywhere(): Promise<void> {
    // The timer may have been set during the renewal that has ended the need. Another would shorten a certificate that
    // is valid by two clocks (`chooseValidity`).
    if (this.#reason() === undefined) return;
    const current = this.#session?.remote;
    const remotes = [...(current ? [current] : []), ...(this.#session?.managers() ?? [])];
    const remote = remotes[this.#attempt++ % Math.max(1, remotes.length)];
    this.#failures++;
    if (remote === undefined) return;
    const before = this.#identity;
    try {
      await this.#renew(remote);
    } catch (error) {
      if (this.#isNewCause(error))
        this.#config.log.warn({ remote, err: error }, 'certificate renewal refused');
    }
    if (this.#identity !== before) this.#attempt = 0;
  }

  #isNewCause(error: unknown): boolean {
    const { size } = this.#loggedCauses;
    return size < LOGGED_CAUSES_MAX && this.#loggedCauses.add(errorMessage(error)).size > size;
  }

  /** Returns the manager on this node if the certificate is due by its clock. */
  #findOwnIssuer(): ManagerGroup | undefined {
    const group = this.#config.localGroup?.();
    if (group === undefined) return undefined;
    const facts = { nowMs: group.nowMs(), isManagerTime: true, fraction: this.#fraction };
    return renewalReason(this.#identity, facts) === 'age' ? group : undefined;
  }

  #reason(): 'role' | 'root' | 'age' | undefined {
    if (this.#findOwnIssuer() !== undefined) return 'age';
    const tables = this.#session?.tables;
    const role = tables?.nodes.get(this.#identity.nodeId)?.role;
    const keepsRole = role === 'worker' && this.#config.isManager();
    // A manager goes only by its own clock: two clocks that differ would replace each other's certificates for ever.
    const ownMs = this.#config.localGroup?.()?.nowMs();
    return renewalReason(this.#identity, {
      nowMs: ownMs ?? this.#session?.clock.nowMs() ?? Date.now(),
      isManagerTime: this.#session?.clock.isSet === true,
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
    return this.#renewing.run(() =>
      this.#requestCertificate(remote).finally(() => {
        const retryMs = this.#reason() === undefined ? RETRY_MS : RETRY_SOON_MS;
        this.#notBeforeMs = performance.now() + retryMs;
      }),
    );
  }

  async #requestCertificate(remote: ControlAddress): Promise<void> {
    const { log, dataDir, saveOptions } = this.#config;
    try {
      // A pending save would overwrite the new certificate with the old one.
      await this.#saving.catch(() => {});
      this.#identity =
        (await this.#renewLocally()) ??
        (await renewIdentity(this.#identity, remote, dataDir, saveOptions()));
      this.#failures = 0;
      this.#loggedCauses.clear();
      const { expiresAtMs, role } = this.#identity;
      log.info({ expiresAtMs, role }, 'certificate renewed');
    } catch (error) {
      if (error instanceof SwarmError && error.code !== 'SWARM_NO_MANAGER') throw error;
      if (this.#isNewCause(error))
        log.warn({ remote, err: error }, 'certificate renewal failed: retrying');
      return;
    }
    if (!this.#stopped) this.#renewed.emit(this.#identity);
  }

  async #renewLocally(): Promise<NodeIdentity | undefined> {
    const group = this.#findOwnIssuer();
    const renewed = group && (await renewOwnIdentity(group, this.#identity));
    if (renewed === undefined) return undefined;
    await saveIdentity(this.#config.dataDir, renewed, this.#config.saveOptions());
    // The first session of a starting agent needs this, before anyone follows `onIdentity`.
    group?.useIdentity(renewed);
    return renewed;
  }
}
