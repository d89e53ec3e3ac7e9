/**
 * Performs the steps that `core/plan.ts` chooses, one at a time. Whatever an issuer counts is stored before the request,
 * and whatever a next leader needs is stored before it is used, so the leader may die between any two lines.
 */

import { isDeepStrictEqual } from 'node:util';
import { assert } from '../../../../base/assert.ts';
import { withoutUndefined } from '../../../../base/collections.ts';
import type { Logger } from '../../../../base/logger.ts';
import type {
  AccountRow,
  AcmeAccount,
  AcmeFailure,
  CertificateRow,
  CertificateState,
  HeldAccount,
  OpenOrder,
} from '../../../../control/wire/certificate-model.ts';
import { holdRegistration, isSameAccount, replaceKey } from '../core/accounts.ts';
import { type NameCheckResult, recordCheck } from '../core/check.ts';
import { HOUR_MS, keepCounted, MINUTE_MS } from '../core/limits.ts';
import {
  type AcmeView,
  circumstancesOf,
  type IssuanceMemory,
  planStep,
  waitForIssuer,
} from '../core/plan.ts';
import { delayAfterFailure, delayAfterIssuance, delayAfterResponse } from '../core/renewal-info.ts';
import { retireIssued } from '../core/replaced.ts';
import type { AcmeSettings } from '../core/settings.ts';
import type { Order } from '../wire/messages.ts';
import { AcmeError, acmeError, type Issuer } from './client.ts';
import type { Chain, KeyUse } from './keys.ts';

export interface IssuanceHost {
  readonly log: Logger;
  view(): AcmeView;
  /** Both resolve when the change is committed and in the view. They reject if `revision` is not the row's. */
  saveAccount(revision: number, account: AcmeAccount): Promise<void>;
  saveCertificate(
    name: string,
    revision: number,
    state: CertificateState | undefined,
  ): Promise<void>;
  wallMs(): number;
  monotonicMs(): number;
  openIssuer(settings: AcmeSettings): Issuer;
  check(name: string, thumbprint: string, settings: AcmeSettings): Promise<NameCheckResult>;
  generateKey(use: KeyUse): Pick<AcmeAccount, 'keyPem' | 'thumbprint'>;
  createRequest(name: string, keyPem: string): Promise<Uint8Array>;
  readChain(text: string, name: string, keyPem: string): Chain | string;
}

/** The header `Date` has whole seconds, so two leaders may disagree by this much. */
const CLOCK_ERROR_MS = 3_000;
/** An order that takes longer becomes a problem, and is read less often. */
const SLOW_ORDER_MS = 10 * MINUTE_MS;
const ORDER_MS_MAX = 24 * HOUR_MS;

/** The order has ended without a certificate that the swarm can use. */
class LostOrder extends Error {
  /** The issuer has said that it issues nothing, so the weekly limit does not count the order. */
  readonly isUnissued: boolean;

  constructor(reason: string, isUnissued: boolean) {
    super(reason);
    this.isUnissued = isUnissued;
  }
}

/** The same request would be refused again. */
const isFinal = (error: unknown): error is AcmeError =>
  error instanceof AcmeError && [400, 401, 403, 404, 410].includes(error.detail.status ?? 0);

/** A field that is `undefined` is removed. */
type Patch<Row> = { readonly [Key in keyof Row]?: Row[Key] | undefined };

const patch = <Row extends object>(row: Row, changes: Patch<Row>) =>
  withoutUndefined({ ...row, ...changes }) as unknown as Row;

/** Obtains and renews certificates by ACME, on the leader. */
export class Issuance {
  readonly #host: IssuanceHost;
  readonly #memory: IssuanceMemory = {
    checkedAtMs: new Map(),
    polled: new Map(),
    renewalInfo: { byName: new Map() },
  };
  /** This leader has asked the issuer to validate the order with this URL, by name. */
  readonly #accepted = new Map<string, string>();
  #issuer: Issuer | undefined;
  /** The issuer's time is this much more than the monotonic clock's. */
  #offsetMs: number | undefined;

  constructor(host: IssuanceHost) {
    this.#host = host;
  }

  /**
   * Performs one step, and returns the delay until the next one unless the store changes.
   *
   * @throws The errors of the store. Those of the issuer are stored.
   */
  async turn(): Promise<number> {
    const view = this.#host.view();
    const step = planStep(view, this.#memory, this.#nowMs());
    if (step.kind === 'wait') return Math.max(step.untilMs - this.#nowMs(), 1);
    if (step.kind === 'connect') await this.#connect(view);
    else if (step.kind === 'deactivate') await this.#deactivate(view, step.retired);
    else if (step.kind === 'check') await this.#check(view, step.rows);
    else if (step.kind === 'query') await this.#query(step.row);
    else if (step.kind === 'remove') await this.#remove(step.row);
    else await this.#work(view, step.row, step.kind);
    return 0;
  }

  #nowMs(): number {
    const host = this.#host;
    return Math.floor(
      this.#offsetMs === undefined ? host.wallMs() : host.monotonicMs() + this.#offsetMs,
    );
  }

  #account(): AccountRow {
    const { account } = this.#host.view();
    assert(account !== undefined, 'the first step creates the account key');
    return account;
  }

  /** The latest row differs from `row` only by this leader's writes, and by users' requests and revocations. */
  #latest(row: CertificateRow): CertificateRow {
    return this.#host.view().rows.get(row.name) ?? row;
  }

  #saveAccount(changes: Patch<AcmeAccount>): Promise<void> {
    const { revision, ...account } = this.#account();
    return this.#host.saveAccount(revision, patch<AcmeAccount>(account, changes));
  }

  #save(row: CertificateRow, changes: Patch<CertificateState>): Promise<void> {
    const { name, revision, requests: _, ...state } = this.#latest(row);
    return this.#host.saveCertificate(name, revision, patch<CertificateState>(state, changes));
  }

  /** Returns the counted orders, with the open one dated to now. */
  #recount(row: CertificateRow, view: AcmeView, isFinalized?: boolean): CertificateState['orders'] {
    const { orders } = this.#latest(row);
    const open = {
      directory: view.settings.directory,
      atMs: this.#nowMs(),
      isFinalized: isFinalized ?? orders.at(-1)?.isFinalized ?? false,
    };
    return [...orders.slice(0, -1), open];
  }

  #failure(view: AcmeView, error: Error, row?: CertificateRow): AcmeFailure {
    const before = (row ?? view.account)?.failure;
    const fields = { ...(row && { name: row.name }), reason: error.message };
    this.#host.log.warn(fields, row ? 'certificate order failed' : 'certificate issuer failed');
    return this.#nextFailure(before, circumstancesOf(view, row), error);
  }

  #nextFailure(
    before: AcmeFailure | undefined,
    circumstances: Pick<AcmeFailure, 'directory' | 'cause'>,
    error: Error,
  ): AcmeFailure {
    const atMs = this.#nowMs();
    const delayMs = error instanceof AcmeError ? error.detail.retryAfterMs : undefined;
    return {
      ...circumstances,
      atMs,
      reason: error.message,
      count: before?.cause === circumstances.cause ? before.count + 1 : 1,
      ...(delayMs !== undefined && { retryAfterMs: atMs + delayMs + CLOCK_ERROR_MS }),
    };
  }

  async #connect(view: AcmeView): Promise<void> {
    const { settings, settingsId } = view;
    const { directory, binding, email } = settings;
    const known = view.account?.registration;
    // An issuer would return the key's old account, and ignore the new binding.
    const isRebound = known?.directory === directory && binding && binding.id !== known.bindingId;
    if (view.account === undefined || isRebound)
      await this.#host.saveAccount(
        view.account?.revision ?? 0,
        replaceKey(view, this.#host.generateKey('account')),
      );
    if (this.#memory.connected?.settingsId !== settingsId) {
      this.#memory.checkedAtMs.clear();
      this.#memory.renewalInfo.byName.clear();
    }
    const issuer = this.#host.openIssuer(settings);
    try {
      await issuer.connect((nowMs) => {
        this.#offsetMs = nowMs - this.#host.monotonicMs();
      });
      // The local clock may have ended the issuer's delay too early.
      if (waitForIssuer(view, this.#nowMs()).untilMs > this.#nowMs()) return;
      requireProfile(issuer, settings);
      const account = this.#account();
      let { registration } = account;
      if (registration?.directory !== directory) {
        const url = await issuer.register(account.keyPem);
        registration = patch<Registration>({ directory, url }, { email, bindingId: binding?.id });
        this.#host.log.info({ directory }, 'account at certificate issuer registered');
      } else if (registration.email !== email) {
        await issuer.updateContact(account);
        registration = patch(registration, { email });
      }
      // A user may have replaced the key meanwhile.
      if (this.#account().keyPem !== account.keyPem) return;
      // A stored account may lack its own registration among the held ones.
      const held = [account.registration, registration].reduce(
        (before, one) =>
          holdRegistration({
            ...view,
            account: patch(account, { registration: one, held: before }),
          }),
        account.held,
      );
      if (registration !== account.registration || account.failure || held !== account.held)
        await this.#saveAccount({ registration, held, failure: undefined });
      this.#issuer = issuer;
      this.#memory.connected = { atMs: this.#nowMs(), settingsId };
    } catch (error) {
      if (!(error instanceof AcmeError)) throw error;
      await this.#saveAccount({ failure: this.#failure(view, error), ...forgetIfUnknown(error) });
    }
  }

  async #deactivate(view: AcmeView, retired: HeldAccount): Promise<void> {
    const { directory } = retired;
    const isPresent = directory === view.settings.directory;
    const { rootPem } = isPresent ? view.settings : retired;
    const issuer = this.#host.openIssuer({ ...view.settings, directory, rootPem });
    let kept: HeldAccount[] = [];
    try {
      await issuer.connect(() => {});
      await issuer.deactivate(retired);
      this.#host.log.info({ directory }, 'old account at certificate issuer deactivated');
    } catch (error) {
      if (!(error instanceof AcmeError)) throw error;
      this.#host.log.warn({ directory, reason: error.message }, 'deactivating old account failed');
      const circumstances = { ...circumstancesOf(view), directory };
      kept = [{ ...retired, failure: this.#nextFailure(retired.failure, circumstances, error) }];
    }
    const held = this.#account().held?.flatMap((one) => (isSameAccount(one, retired) ? kept : one));
    await this.#saveAccount({ held });
  }

  async #check({ settings }: AcmeView, rows: readonly CertificateRow[]): Promise<void> {
    const { thumbprint } = this.#account();
    const results = await Promise.allSettled(
      rows.map(async (row) => {
        const found = await this.#host.check(row.name, thumbprint, settings);
        const check = recordCheck(row.check, found, this.#nowMs());
        if (check !== row.check) await this.#save(row, { check });
        this.#memory.checkedAtMs.set(row.name, this.#nowMs());
      }),
    );
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  /** Stores the issuer's advice on when to renew. Without a valid response, its earlier advice stands. */
  async #query(row: CertificateRow): Promise<void> {
    const { name, issued } = row;
    assert(this.#issuer !== undefined && issued !== undefined, 'the name has a certificate');
    const memory = this.#memory.renewalInfo;
    try {
      const info = await this.#issuer.readRenewalInfo(issued);
      const { suggestedWindow: renewalWindow, explanationURL: explanation } = info ?? {};
      const isNew = renewalWindow && !isDeepStrictEqual(renewalWindow, issued.renewalWindow);
      // A user may have revoked and removed the certificate meanwhile.
      if (isNew && this.#latest(row).issued?.keyPem === issued.keyPem) {
        await this.#save(row, { issued: { ...issued, renewalWindow } });
        const [start, end] = [renewalWindow.startMs, renewalWindow.endMs].map((ms) => new Date(ms));
        this.#host.log.info({ name, start, end, explanation }, 'renewal window of certificate set');
      }
      memory.byName.set(name, {
        atMs: this.#nowMs(),
        delayMs: delayAfterResponse(info?.retryAfterMs),
      });
    } catch (error) {
      if (!(error instanceof AcmeError)) throw error;
      this.#host.log.warn({ name, reason: error.message }, 'renewal information unavailable');
      const { status, retryAfterMs } = error.detail;
      const delay = { atMs: this.#nowMs(), delayMs: delayAfterFailure(retryAfterMs) };
      memory.byName.set(name, delay);
      if (status === 429 || status === 503) memory.pause = delay;
    }
  }

  async #remove({ name, revision }: CertificateRow): Promise<void> {
    await this.#host.saveCertificate(name, revision, undefined);
    const { checkedAtMs, polled, renewalInfo } = this.#memory;
    for (const table of [checkedAtMs, polled, renewalInfo.byName, this.#accepted])
      table.delete(name);
  }

  async #work(view: AcmeView, row: CertificateRow, kind: 'place' | 'advance'): Promise<void> {
    const issuer = this.#issuer;
    assert(issuer !== undefined, 'the leader connects first');
    try {
      if (kind === 'place') await this.#place(issuer, view, row);
      else if (row.order !== undefined) await this.#advance(issuer, view, row, row.order);
    } catch (error) {
      if (error instanceof AcmeError && error.detail.status === 503 && error.detail.retryAfterMs)
        return this.#saveAccount({ failure: this.#failure(view, error) });
      if (!(error instanceof AcmeError || error instanceof LostOrder)) throw error;
      const { order } = this.#latest(row);
      const isTooOld =
        order !== undefined && Math.abs(this.#nowMs() - order.placedAtMs) > ORDER_MS_MAX;
      const isUnissued = error instanceof LostOrder && error.isUnissued;
      await this.#save(row, {
        failure: this.#failure(view, error, row),
        ...((error instanceof LostOrder || isTooOld) && { order: undefined }),
        ...(isUnissued && { orders: this.#recount(row, view, false) }),
      });
      // An issuer that was set up anew knows no account, and may have given its URL to another.
      if (kind === 'place' && isFinal(error) && ACCOUNT_ERRORS.has(error.detail.type))
        await this.#saveAccount({ registration: undefined });
    }
  }

  async #place(issuer: Issuer, view: AcmeView, row: CertificateRow): Promise<void> {
    const account = this.#account();
    const placedAtMs = this.#nowMs();
    const counted = { directory: view.settings.directory, atMs: placedAtMs, isFinalized: false };
    await this.#save(row, {
      order: undefined,
      orders: keepCounted([...row.orders, counted], placedAtMs),
    });
    const { directory, profile } = view.settings;
    const { issued } = row;
    const isReplaced = issued?.directory === directory && issued.notAfterMs > placedAtMs;
    const url = await issuer.placeOrder(account, row.name, isReplaced ? issued : undefined);
    const { keyPem } = this.#host.generateKey('certificate');
    const accountUrl = account.registration?.url ?? '';
    await this.#save(row, {
      order: { accountUrl, url, keyPem, placedAtMs, ...(profile && { profile }) },
    });
    this.#memory.polled.delete(row.name);
    this.#accepted.delete(row.name);
    this.#host.log.info({ name: row.name }, 'certificate ordered');
  }

  /** Does what the order's status at the issuer asks for, so it does not matter what an earlier leader has done. */
  async #advance(
    issuer: Issuer,
    view: AcmeView,
    row: CertificateRow,
    open: OpenOrder,
  ): Promise<void> {
    const order = await issuer.readOrder(this.#account(), open.url).catch((error: unknown) => {
      throw isFinal(error) ? new LostOrder(error.message, false) : error;
    });
    const { status, retryAfterMs = 0 } = order;
    if (status === 'valid') return this.#download(issuer, view, row, open, order);
    if (status === 'invalid') throw new LostOrder(await this.#explain(issuer, order), false);
    let hasActed = status === 'ready';
    if (status === 'ready') await this.#finalize(issuer, view, row, open, order);
    else if (status === 'pending' && this.#accepted.get(row.name) !== open.url) {
      await this.#accept(issuer, view, row, order);
      this.#accepted.set(row.name, open.url);
      hasActed = true;
    }
    const ageMs = this.#nowMs() - open.placedAtMs;
    if ((!hasActed && ageMs > SLOW_ORDER_MS) || ageMs > ORDER_MS_MAX || retryAfterMs > MINUTE_MS)
      throw acmeError(`the issuer has not completed the order, which is ${status}`, {
        retryAfterMs,
      });
    const delayMs = Math.max(Math.min(ageMs / 4, hasActed ? 2_000 : 30_000), retryAfterMs, 250);
    this.#memory.polled.set(row.name, { atMs: this.#nowMs(), delayMs });
  }

  /** The proxies answer every token, so a challenge needs no preparation. */
  async #accept(issuer: Issuer, view: AcmeView, row: CertificateRow, order: Order): Promise<void> {
    for (const url of order.authorizations) {
      const { status, challenges } = await issuer.readAuthorization(this.#account(), url);
      if (status !== 'pending') continue;
      const challenge = challenges.find(({ type }) => type === 'http-01');
      if (challenge?.url === undefined)
        throw new LostOrder('the issuer offers no HTTP-01 challenge', true);
      if (challenge.status !== 'pending') continue;
      await this.#save(row, { orders: this.#recount(row, view) });
      await issuer.acceptChallenge(this.#account(), challenge.url);
    }
  }

  async #finalize(
    issuer: Issuer,
    view: AcmeView,
    row: CertificateRow,
    open: OpenOrder,
    order: Order,
  ) {
    if (order.finalize === undefined)
      throw new LostOrder("the issuer's order cannot be finalized", true);
    const request = await this.#host.createRequest(row.name, open.keyPem);
    await this.#save(row, { orders: this.#recount(row, view, true) });
    await issuer.finalize(this.#account(), order.finalize, request).catch((error: unknown) => {
      // The request of an earlier leader may have arrived meanwhile.
      const isRefused = isFinal(error) && error.detail.type !== 'orderNotReady';
      throw isRefused ? new LostOrder(error.message, true) : error;
    });
  }

  async #download(
    issuer: Issuer,
    view: AcmeView,
    row: CertificateRow,
    open: OpenOrder,
    order: Order,
  ) {
    const { name } = row;
    const { keyPem, profile } = open;
    if (order.certificate === undefined)
      throw acmeError("the issuer's valid order has no certificate");
    const chain = this.#host.readChain(
      await issuer.download(this.#account(), order.certificate),
      name,
      keyPem,
    );
    const obtainedAtMs = this.#nowMs();
    // A second download costs less than a second certificate, so the order stays open.
    if (typeof chain === 'string')
      throw acmeError(`the issuer's certificate is unusable: ${chain}`);
    if (chain.notAfterMs <= obtainedAtMs)
      throw new LostOrder("the issuer's certificate has expired", false);
    const { directory } = view.settings;
    const { requests, check } = this.#latest(row);
    await this.#save(row, {
      issued: { ...chain, directory, keyPem, obtainedAtMs, requests, ...(profile && { profile }) },
      replaced: retireIssued(this.#latest(row), obtainedAtMs),
      orders: this.#recount(row, view, true),
      order: undefined,
      failure: undefined,
      // The issuer has reached the name, so a check that fails shows only that the leader cannot see it.
      check: check?.verdict === 'reached' ? check : undefined,
    });
    const delayMs = delayAfterIssuance(row.issued, obtainedAtMs);
    this.#memory.renewalInfo.byName.set(name, { atMs: obtainedAtMs, delayMs });
    const notAfter = new Date(chain.notAfterMs).toISOString();
    this.#host.log.info({ name, notAfter }, 'certificate obtained');
  }

  /** The reason of a failed validation is in its challenge. */
  async #explain(issuer: Issuer, { authorizations, error }: Order): Promise<string> {
    for (const url of authorizations) {
      const { challenges } = await issuer
        .readAuthorization(this.#account(), url)
        .catch((failure: unknown) => {
          if (isFinal(failure)) return { challenges: [] };
          throw failure;
        });
      const reason = challenges.find((challenge) => challenge.error !== undefined)?.error;
      if (reason !== undefined) return reason;
    }
    return error ?? 'the order has expired, or the issuer has given no reason';
  }
}

/** A client must not order a profile that the issuer does not list. Some issuers would ignore it. */
function requireProfile(issuer: Issuer, { profile }: AcmeSettings): void {
  const offered = issuer.listProfiles();
  if (profile === undefined || offered.includes(profile)) return;
  const others = offered.length > 0 ? `, only ${offered.toSorted().join(', ')}` : '';
  throw acmeError(`invalidProfile: the issuer has no profile ${profile}${others}`);
}

type Registration = NonNullable<AcmeAccount['registration']>;

const ACCOUNT_ERRORS: ReadonlySet<string | undefined> = new Set([
  'accountDoesNotExist',
  'unauthorized',
  'malformed',
]);

const forgetIfUnknown = ({ detail }: AcmeError) =>
  detail.type === 'accountDoesNotExist' && { registration: undefined };
