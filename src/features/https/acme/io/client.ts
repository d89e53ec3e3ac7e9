/** The requests of RFC 8555. The client keeps only a nonce and the directory, and decides nothing about orders. */

import { X509Certificate } from 'node:crypto';
import type * as z from 'zod';
import { AgentError } from '../../../../base/error.ts';
import {
  asText,
  describeError,
  INTERNET_REQUEST_MS,
  sendRequest,
  type TextResponse,
} from '../../../../base/io/http-request.ts';
import { parseHttpDate, readRetryAfterMs } from '../../../../base/io/retry-after.ts';
import { parseJson } from '../../../../base/json.ts';
import { findProxy } from '../../../../base/proxy-variables.ts';
import type {
  AcmeAccount,
  HeldAccount,
  IssuedCertificate,
} from '../../../../control/wire/certificate-model.ts';
import { writeReason } from '../../../../model/task-reasons.ts';
import type { AcmeSettings } from '../core/settings.ts';
import {
  type Authorization,
  authorizationSchema,
  type Directory,
  deactivatedSchema,
  directorySchema,
  type Order,
  orderSchema,
  parseProblem,
  type RenewalInfo,
  renewalInfoSchema,
  toReason,
  urlSchema,
} from '../wire/messages.ts';
import { identifyCertificate, jwkOf } from './keys.ts';
import { signBinding, signRequest } from './signatures.ts';

const RESPONSE_BYTES_MAX = 262_144;
/** A server may reject any nonce (§6.5). */
const NONCE_ATTEMPTS = 8;
/** The reason for a revocation (RFC 5280 §5.3.1). */
const KEY_COMPROMISE = 1;

export interface AcmeErrorDetail {
  readonly code: 'ACME_FAILED';
  /** `status` is absent unless the issuer has answered with an error. */
  readonly status?: number;
  readonly type?: string | undefined;
  readonly retryAfterMs?: number | undefined;
}

/** A failed request to an ACME server. */
export class AcmeError extends AgentError<AcmeErrorDetail> {}

export const acmeError = (reason: string, detail: Omit<AcmeErrorDetail, 'code'> = {}) =>
  new AcmeError({ code: 'ACME_FAILED', ...detail }, toReason(reason));

type Polled<Value> = Value & { retryAfterMs?: number | undefined };

/** The simulator has another implementation of the methods that the leader uses. */
export type Issuer = Omit<AcmeClient, 'revoke'>;

const retryAfterOf = ({ headers }: TextResponse) => readIssuerDelayMs(headers, Date.now());

function refusalOf(reply: TextResponse): AcmeError {
  const { status, text } = reply;
  const { type, reason = `the issuer answers with status ${status}` } =
    parseProblem(parseJson(text)) ?? {};
  return acmeError(reason, { status, type, retryAfterMs: retryAfterOf(reply) });
}

function expect<Value>(schema: z.ZodType<Value>, value: unknown, what: string): Value {
  const parsed = schema.safeParse(value);
  if (!parsed.success) throw acmeError(writeReason('notAcme', { what }));
  return parsed.data;
}

/** Each method rejects only with an `AcmeError`, or because the leadership has ended. */
export class AcmeClient {
  readonly #settings: AcmeSettings;
  readonly #signal: AbortSignal;
  #directory: Directory = { newNonce: '', newAccount: '', newOrder: '' };
  #nonce: string | undefined;

  constructor(settings: AcmeSettings, signal: AbortSignal) {
    this.#settings = settings;
    this.#signal = signal;
  }

  /** Reads the directory, which the other methods need. `onTime` gets the issuer's time, also that of a refusal. */
  async connect(onTime: (nowMs: number) => void): Promise<void> {
    const reply = await this.#send('GET', this.#settings.directory);
    const nowMs = parseHttpDate(reply.headers.date);
    if (nowMs !== undefined) onTime(nowMs);
    if (reply.status !== 200) throw refusalOf(reply);
    this.#directory = expect(directorySchema, parseJson(reply.text), 'directory');
  }

  listProfiles(): readonly string[] {
    return Object.keys(this.#directory.meta?.profiles ?? {});
  }

  /** Returns the account's URL. The issuer returns the existing account of a key that it knows. */
  async register(keyPem: string): Promise<string> {
    const { binding } = this.#settings;
    const url = this.#directory.newAccount;
    const reply = await this.#post({ keyPem }, url, {
      termsOfServiceAgreed: true,
      ...(this.#settings.email !== undefined && this.#contact()),
      ...(binding && { externalAccountBinding: await signBinding(binding, keyPem, url) }),
    });
    return expect(urlSchema, reply.headers.location, 'account');
  }

  async updateContact(account: AcmeAccount): Promise<void> {
    await this.#post(account, account.registration?.url ?? '', this.#contact());
  }

  /** Resolves when the issuer has confirmed that it accepts no request of the account any more (§7.3.6). */
  async deactivate({ keyPem, directory, url }: HeldAccount): Promise<void> {
    try {
      const signer = { keyPem, registration: { directory, url } };
      const { text } = await this.#post(signer, url, { status: 'deactivated' });
      expect(deactivatedSchema, parseJson(text), 'deactivated account');
    } catch (error) {
      // A deactivated account gets `unauthorized`, as after a request whose answer was lost.
      const type = error instanceof AcmeError ? error.detail.type : undefined;
      if (type !== 'unauthorized' && type !== 'accountDoesNotExist') throw error;
    }
  }

  /** The certificate's own key signs the request (§7.6), so it also works after the account was replaced. */
  async revoke({ chainPem, keyPem }: IssuedCertificate): Promise<void> {
    const url = this.#directory.revokeCert;
    if (url === undefined) throw acmeError('the issuer does not offer revocation');
    const certificate = new X509Certificate(chainPem).raw.toString('base64url');
    await this.#post({ keyPem }, url, { certificate, reason: KEY_COMPROMISE }).catch((error) => {
      if (!(error instanceof AcmeError) || error.detail.type !== 'alreadyRevoked') throw error;
    });
  }

  /** Returns the order's URL. @param replaced The name's current certificate, if it is from this issuer. */
  async placeOrder(
    account: AcmeAccount,
    name: string,
    replaced?: IssuedCertificate,
  ): Promise<string> {
    const payload = {
      identifiers: [{ type: 'dns', value: name }],
      profile: this.#settings.profile,
    };
    const post = (more: object) =>
      this.#post(account, this.#directory.newOrder, { ...payload, ...more });
    const replaces = replaced && (await this.#identify(replaced));
    const reply = await post({ replaces }).catch((error: unknown) => {
      // An issuer refuses `replaces` for a certificate of another account, and for one that an abandoned order has
      // claimed (RFC 9773 §5). The statuses vary, and the field must never prevent a renewal.
      if (!replaces || !(error instanceof AcmeError)) throw error;
      const { status, retryAfterMs } = error.detail;
      if (status === undefined || status === 429 || status === 503 || retryAfterMs) throw error;
      return post({});
    });
    return expect(urlSchema, reply.headers.location, 'order');
  }

  /** Returns `undefined` if the issuer has no renewal information (RFC 9773). */
  async readRenewalInfo(issued: IssuedCertificate): Promise<Polled<RenewalInfo> | undefined> {
    const id = await this.#identify(issued);
    if (id === undefined) return undefined;
    const reply = await this.#send(
      'GET',
      `${this.#directory.renewalInfo?.replace(/\/$/, '')}/${id}`,
    );
    if (reply.status !== 200) throw refusalOf(reply);
    return {
      ...expect(renewalInfoSchema, parseJson(reply.text), 'renewal information'),
      retryAfterMs: retryAfterOf(reply),
    };
  }

  async #identify({ chainPem }: IssuedCertificate): Promise<string | undefined> {
    return this.#directory.renewalInfo && identifyCertificate(chainPem);
  }

  async readOrder(account: AcmeAccount, url: string): Promise<Polled<Order>> {
    const reply = await this.#post(account, url);
    return {
      ...expect(orderSchema, parseJson(reply.text), 'order'),
      retryAfterMs: retryAfterOf(reply),
    };
  }

  async readAuthorization(account: AcmeAccount, url: string): Promise<Authorization> {
    const { text } = await this.#post(account, url);
    return expect(authorizationSchema, parseJson(text), 'authorization');
  }

  async acceptChallenge(account: AcmeAccount, url: string): Promise<void> {
    await this.#post(account, url, {});
  }

  async finalize(account: AcmeAccount, url: string, request: Uint8Array): Promise<void> {
    await this.#post(account, url, { csr: Buffer.from(request).toString('base64url') });
  }

  async download(account: AcmeAccount, url: string): Promise<string> {
    return (await this.#post(account, url)).text;
  }

  #contact(): { contact: string[] } {
    const { email } = this.#settings;
    return { contact: email === undefined ? [] : [`mailto:${email}`] };
  }

  async #post(
    { keyPem, registration }: Pick<AcmeAccount, 'keyPem' | 'registration'>,
    url: string,
    payload?: object,
  ): Promise<TextResponse> {
    const signer = registration ? { kid: registration.url } : { jwk: jwkOf(keyPem) };
    for (let attempt = 1; ; attempt++) {
      const header = { ...signer, nonce: await this.#takeNonce(), url };
      const reply = await this.#send('POST', url, await signRequest(keyPem, header, payload));
      if (reply.status >= 200 && reply.status < 300) return reply;
      const refusal = refusalOf(reply);
      if (refusal.detail.type !== 'badNonce') throw refusal;
      // This error has no status, because it says nothing against the request.
      if (attempt === NONCE_ATTEMPTS) throw acmeError(refusal.message);
    }
  }

  async #takeNonce(): Promise<string> {
    const reply =
      this.#nonce === undefined ? await this.#send('HEAD', this.#directory.newNonce) : undefined;
    const nonce = this.#nonce;
    this.#nonce = undefined;
    const retryAfterMs = reply && reply.status >= 400 ? retryAfterOf(reply) : undefined;
    if (nonce !== undefined && retryAfterMs === undefined) return nonce;
    throw acmeError(`the issuer gives no nonce, but status ${reply?.status}`, {
      status: 503,
      retryAfterMs,
    });
  }

  async #send(method: 'GET' | 'HEAD' | 'POST', url: string, body?: string): Promise<TextResponse> {
    const headers = {
      'User-Agent': 'shoal',
      'Accept-Language': 'en',
      ...(body !== undefined && { 'Content-Type': 'application/jose+json' }),
    };
    const options = { method, headers, body, ca: this.#settings.rootPem, signal: this.#signal };
    const send = async () => {
      const proxy = findProxy(new URL(url), process.env);
      return sendRequest(
        url,
        { ...options, proxy, timeoutMs: INTERNET_REQUEST_MS },
        asText(RESPONSE_BYTES_MAX),
      );
    };
    const reply = await send().catch((error: unknown) => {
      this.#signal.throwIfAborted();
      throw acmeError(writeReason('issuerUnreachable', { error: describeError(error) }));
    });
    const nonce = reply.headers['replay-nonce'];
    if (typeof nonce === 'string' && /^[\w-]{1,1024}$/.test(nonce)) this.#nonce = nonce;
    return reply;
  }
}

/** The longest limits of Let's Encrypt last a week. */
const RETRY_AFTER_MS_MAX = 8 * 86_400_000;

export function readIssuerDelayMs(
  headers: TextResponse['headers'],
  nowMs: number,
): number | undefined {
  const delayMs = readRetryAfterMs(headers, nowMs);
  return delayMs && Math.min(delayMs, RETRY_AFTER_MS_MAX);
}
