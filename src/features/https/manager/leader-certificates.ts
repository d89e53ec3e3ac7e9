import { createSigningRequest } from '../../../control/identity/index.ts';
import type { ManagerParts } from '../../../control/index.ts';
import { RaftError } from '../../../control/raft/index.ts';
import type { CommandBody } from '../../../control/store/index.ts';
import { loadIssuance } from '../acme/index.ts';
import type { HostCertificates } from './host-certificates.ts';

const WAKING_TABLES: ReadonlySet<string> = new Set([
  'cluster',
  'service',
  'secret',
  'certificate',
  'acme',
]);
/** Changes within this time cause one step. */
const SETTLE_MS = 50;
const STORE_RETRY_MS = 10_000;
/** A timer cannot be longer than 24 days. */
const SLEEP_MS_MAX = 86_400_000;

/** Orders certificates and deactivates old accounts while this manager is the leader. The next leader continues from the store. */
export class LeaderCertificates {
  readonly #group: ManagerParts;
  readonly #certificates: HostCertificates;
  readonly #port: number;
  readonly #unsubscribe: readonly (() => void)[];
  #run: { readonly term: number; readonly abort: AbortController } | undefined;
  #wake: (() => void) | undefined;
  #soon: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(group: ManagerParts, certificates: HostCertificates, port: number) {
    this.#port = port;
    this.#group = group;
    this.#certificates = certificates;
    const { replica } = group;
    this.#unsubscribe = [
      replica.store.watch((changes) => {
        if (!this.#isLeader() || !changes.some(({ table }) => WAKING_TABLES.has(table))) return;
        this.#soon ??= setTimeout(() => {
          this.#soon = undefined;
          this.#check();
          this.#wake?.();
        }, SETTLE_MS);
      }),
      replica.onStatus(() => this.#check()),
    ];
    this.#check();
  }

  close(): void {
    this.#closed = true;
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    clearTimeout(this.#soon);
    this.#check();
  }

  #isLeader(): boolean {
    const { role, leaderReady } = this.#group.replica.current;
    return !this.#closed && role === 'leader' && leaderReady;
  }

  #check(): void {
    const { term } = this.#group.replica.current;
    const certificates = this.#certificates;
    const isNeeded =
      this.#isLeader() &&
      (certificates.names().length > 0 || certificates.pendingDeactivations().length > 0);
    if (isNeeded && this.#run?.term === term) return;
    this.#run?.abort.abort();
    this.#wake?.();
    this.#run = isNeeded ? { term, abort: new AbortController() } : undefined;
    if (this.#run !== undefined) void this.#work(this.#run.abort.signal);
  }

  async #work(signal: AbortSignal): Promise<void> {
    let issuance: { turn(): Promise<number> } | undefined;
    while (!signal.aborted) {
      let delayMs = STORE_RETRY_MS;
      try {
        issuance ??= await this.#open(signal);
        delayMs = await issuance.turn();
      } catch (error) {
        if (!signal.aborted && !(error instanceof RaftError))
          this.#group.log.warn({ err: error }, 'state of certificates not saved: retrying');
      }
      if (delayMs > 0 && !signal.aborted) await this.#sleep(Math.min(delayMs, SLEEP_MS_MAX));
    }
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#wake?.(), delayMs);
      this.#wake = () => {
        clearTimeout(timer);
        this.#wake = undefined;
        resolve();
      };
    });
  }

  async #open(signal: AbortSignal) {
    const group = this.#group;
    const openIssuance = await loadIssuance();
    // After this read the state has all that earlier leaders have committed.
    await group.replica.raft.read();
    // The command goes only to the local raft node, because a former leader's decisions must not be committed.
    const save = async (body: CommandBody) => {
      signal.throwIfAborted();
      const command = { ...body, atMs: group.nowMs() };
      await group.replica.propose({ dedupe: '', command });
    };
    return openIssuance({
      log: group.log,
      signal,
      port: this.#port,
      view: () => this.#certificates.view(),
      isProxyReady: () => this.#certificates.isProxyReady(),
      wallMs: () => group.nowMs(),
      createRequest: createSigningRequest,
      saveAccount: (revision, account) => save({ kind: 'acme_account', revision, account }),
      saveCertificate: (name, revision, state) =>
        save({ kind: 'certificate_put', name, revision, ...(state && { state }) }),
    });
  }
}
