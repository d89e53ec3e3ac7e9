import { backoffMs } from '../../../base/backoff.ts';

/** Applies to a registry that limits requests without `Retry-After`. */
const BACKOFF_FIRST_MS = 5_000;
const BACKOFF_MS_MAX = 300_000;
/** A refused request uses no quota, so a wrong `Retry-After` need not stop a node for longer. */
const RETRY_AFTER_MS_MAX = 3_600_000;
const ACCOUNTS_MAX = 256;
const DOCUMENT_CHARS_MAX = 2_000_000;

interface Backoff {
  readonly untilMs: number;
  readonly refusals: number;
  readonly status: number;
  /** A quota usually leaves HEAD free, so that is held back only once it has been refused too. */
  readonly coversHead: boolean;
}

export interface RegistryDocument {
  readonly text: string;
  readonly mediaType: string | undefined;
}

/**
 * What a node remembers to save a registry's quota: one backoff for each account at a registry, and the documents that it
 * has verified. A new login is another account, which has its own quota.
 */
export class RegistryMemory {
  readonly #backoffs = new Map<string, Backoff>();
  /** Least recently used first. */
  readonly #documents = new Map<string, RegistryDocument>();
  #documentChars = 0;

  /** Returns the backoff that forbids this request now. */
  findBackoff(account: string, method: 'GET' | 'HEAD', nowMs: number): Backoff | undefined {
    const backoff = this.#backoffs.get(account);
    const applies = backoff && nowMs < backoff.untilMs && (method === 'GET' || backoff.coversHead);
    return applies ? backoff : undefined;
  }

  /** Starts a backoff if the response asks for one. The failure of one request need not concern other images. */
  noteResponse(
    account: string,
    method: 'GET' | 'HEAD',
    {
      status,
      retryAfterMs,
    }: { readonly status: number; readonly retryAfterMs?: number | undefined },
    nowMs: number,
  ): void {
    const before = this.#backoffs.get(account);
    if (status !== 429 && (status < 500 || retryAfterMs === undefined)) return;
    const isRunning = before !== undefined && nowMs < before.untilMs;
    const isRecent = before !== undefined && nowMs < before.untilMs + BACKOFF_MS_MAX;
    // Requests that were in flight together count as one refusal.
    const refusals = isRecent ? before.refusals + (isRunning ? 0 : 1) : 0;
    const delayMs = retryAfterMs ?? backoffMs(BACKOFF_FIRST_MS, refusals, BACKOFF_MS_MAX);
    this.#backoffs.delete(account);
    this.#backoffs.set(account, {
      untilMs: Math.max(before?.untilMs ?? 0, nowMs + Math.min(delayMs, RETRY_AFTER_MS_MAX)),
      refusals,
      status,
      coversHead: method === 'HEAD' || (isRunning && before.coversHead),
    });
    for (const key of this.#backoffs.keys())
      if (this.#backoffs.size > ACCOUNTS_MAX) this.#backoffs.delete(key);
  }

  /** @param name A repository and a digest. A registry that merely names a digest must not get another's document. */
  findDocument(name: string): RegistryDocument | undefined {
    const document = this.#documents.get(name);
    if (document !== undefined) this.keepDocument(name, document);
    return document;
  }

  keepDocument(name: string, document: RegistryDocument): void {
    this.#forget(name);
    this.#documents.set(name, document);
    this.#documentChars += name.length + document.text.length;
    for (const oldest of this.#documents.keys()) {
      if (this.#documentChars <= DOCUMENT_CHARS_MAX) break;
      this.#forget(oldest);
    }
  }

  #forget(name: string): void {
    const document = this.#documents.get(name);
    if (document !== undefined) this.#documentChars -= name.length + document.text.length;
    this.#documents.delete(name);
  }
}
