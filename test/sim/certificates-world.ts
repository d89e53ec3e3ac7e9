/** Runs the leader's real issuance and the real store against a model issuer, on virtual time. */
import { silentLogger } from '../../src/base/logger.ts';
import { Prng } from '../../src/base/prng.ts';
import type { CommandBody } from '../../src/control/store/core/command.ts';
import { apply } from '../../src/control/store/core/decide.ts';
import { ONLY_ROW, State } from '../../src/control/store/core/state.ts';
import type { IssuedCertificate } from '../../src/control/wire/certificate-model.ts';
import { replaceKey } from '../../src/features/https/acme/core/accounts.ts';
import type { NameCheckResult } from '../../src/features/https/acme/core/check.ts';
import type { AcmeView } from '../../src/features/https/acme/core/plan.ts';
import { readAcmeSettings } from '../../src/features/https/acme/core/settings.ts';
import { describeOrdered } from '../../src/features/https/acme/core/status.ts';
import { acmeError, type Issuer } from '../../src/features/https/acme/io/client.ts';
import { Issuance } from '../../src/features/https/acme/io/issuance.ts';
import type { Order } from '../../src/features/https/acme/wire/messages.ts';

export const MINUTE = 60_000;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;
export const PRODUCTION = 'https://production.test/';
export const STAGING = 'https://staging.test/';
const START_MS = 1_800_000_000_000;

export interface Conditions {
  /** The leader dies before or after a write or a request with this chance. */
  death: number;
  /** A request, or else its answer, is lost with this chance. */
  loss: number;
  /** The issuer answers 429 or 503 with `Retry-After` with this chance. */
  overload: number;
  /** The wall clock of each reading is wrong by up to this. */
  skewMs: number;
}

interface ModelOrder {
  readonly name: string;
  readonly directory: string;
  readonly placedAtMs: number;
  status: Order['status'];
  isAccepted: boolean;
  keyPem?: string;
  issuedAtMs?: number;
}

interface Event {
  readonly kind: 'order' | 'failure' | 'certificate';
  readonly directory: string;
  readonly name: string;
  readonly atMs: number;
}

class Death extends Error {}

export class CertificateWorld {
  readonly prng: Prng;
  readonly state = new State();
  readonly events: Event[] = [];
  /** Each sentence is a limit or an invariant that the leader has broken. */
  readonly violations: string[] = [];
  conditions: Conditions = { death: 0, loss: 0, overload: 0, skewMs: 0 };
  nowMs = START_MS;
  names = ['a.test'];
  directory = PRODUCTION;
  lifetimeMs = 90 * DAY;
  /** The issuer cannot validate these names. */
  readonly broken = new Set<string>();
  /** The leader's check finds this for all names. By default it sees what the issuer sees. */
  verdict: NameCheckResult['verdict'] | undefined;
  /** The issuer answers a new order with this error. */
  refusal: Error | undefined;
  isStalled = false;
  profile: string | undefined;
  /** Gives the issuer renewal information. It may throw. */
  advise:
    | ((issued: IssuedCertificate) => Awaited<ReturnType<Issuer['readRenewalInfo']>>)
    | undefined;
  /** The times of the requests for renewal information. */
  readonly queriesMs: number[] = [];
  /** The issuers have validated a name for the accounts with these URLs, and have not deactivated them. */
  readonly validated = new Set<string>();
  deaths = 0;
  writes = 0;
  requests = 0;
  readonly #orders: ModelOrder[] = [];
  /** The key is a directory, alone or with a name. */
  readonly #blockedUntilMs = new Map<string, number>();
  /** A delay binds unless the leader dies before its next write. */
  #announced: [key: string, untilMs: number] | undefined;
  #leader: Issuance | undefined;
  #keys = 0;

  constructor(seed: number) {
    this.prng = new Prng(seed);
  }

  count(kind: Event['kind'], name?: string, windowMs = Infinity): number {
    return this.events.filter(
      (one) =>
        one.kind === kind &&
        one.directory === this.directory &&
        (name ?? one.name) === one.name &&
        one.atMs > this.nowMs - windowMs,
    ).length;
  }

  view(): AcmeView {
    return {
      settings: { ...SETTINGS, directory: this.directory, profile: this.profile },
      settingsId: this.directory + (this.profile ?? ''),
      names: this.names,
      account: this.state.row('acme', ONLY_ROW),
      rows: new Map([...this.state.rows('certificate')].map((row) => [row.name, row])),
    };
  }

  status(name = 'a.test') {
    return describeOrdered(this.view(), this.nowMs).find((one) => one.name === name);
  }

  isServed(name: string): boolean {
    const { issued } = this.state.row('certificate', name) ?? {};
    return issued?.directory === this.directory && issued.notAfterMs > this.nowMs;
  }

  request(name = 'a.test'): void {
    apply(this.state, { kind: 'certificate_request', name, atMs: 0 });
  }

  rotate(): void {
    const view = this.view();
    const account = replaceKey(view, { keyPem: `key${this.#keys++}`, thumbprint: '' });
    const revision = view.account?.revision ?? 0;
    apply(this.state, { kind: 'acme_account', revision, account, atMs: 0 });
    for (const name of this.names) this.request(name);
  }

  changeLeader(): void {
    this.#leader = undefined;
  }

  /** The issuer forgets its orders, as after a reinstallation. */
  loseOrders(): void {
    for (const order of this.#orders) order.status = 'invalid';
  }

  async run(durationMs: number): Promise<void> {
    const endMs = this.nowMs + durationMs;
    for (let busyTurns = 0; this.nowMs < endMs;) {
      this.#leader ??= this.#elect();
      const delayMs = await this.#leader.turn().catch((error: unknown) => {
        if (!(error instanceof Death)) throw error;
        this.deaths++;
        this.changeLeader();
        return 1_000;
      });
      busyTurns = delayMs === 0 ? busyTurns + 1 : 0;
      if (busyTurns > 50 * (this.names.length + 1)) throw new Error('the leader never rests');
      // The leader oversleeps in a long run, which saves the turns of its routine checks.
      const sleepMs = delayMs > 30_000 ? Math.max(delayMs, Math.floor(durationMs / 12)) : delayMs;
      this.nowMs = Math.max(this.nowMs, Math.min(this.nowMs + sleepMs, endMs));
    }
  }

  #elect(): Issuance {
    let isDead = false;
    const mayDie = () => {
      isDead ||= this.prng.chance(this.conditions.death);
      if (!isDead) return;
      this.#announced = undefined;
      throw new Death();
    };
    const write = async (body: CommandBody) => {
      mayDie();
      apply(this.state, { ...body, atMs: 0 });
      this.writes++;
      if (this.#announced) this.#blockedUntilMs.set(...this.#announced);
      this.#announced = undefined;
      mayDie();
    };
    const bootMs = this.nowMs - this.prng.nextBelow(DAY);
    const skewMs = () => Math.round((2 * this.prng.nextFloat() - 1) * this.conditions.skewMs);
    let skew = { atMs: 0, ms: 0 };
    return new Issuance({
      log: silentLogger,
      view: () => this.view(),
      saveAccount: (revision, account) => write({ kind: 'acme_account', revision, account }),
      saveCertificate: (name, revision, state) =>
        write({ kind: 'certificate_put', name, revision, ...(state && { state }) }),
      wallMs: () => {
        if (this.nowMs - skew.atMs > HOUR) skew = { atMs: this.nowMs, ms: skewMs() };
        return this.nowMs + skew.ms;
      },
      monotonicMs: () => this.nowMs - bootMs,
      openIssuer: ({ directory }) => this.#openIssuer(directory, mayDie),
      check: async (name) => ({
        verdict: this.verdict ?? (this.broken.has(name) ? 'unresolved' : 'reached'),
        detail: '',
      }),
      generateKey: () => ({ keyPem: `key${this.#keys++}`, thumbprint: '' }),
      createRequest: async (_name, keyPem) => Buffer.from(keyPem),
      readChain: (chainPem, name, keyPem) => {
        const { issuedAtMs = 0, ...order } = this.#orders[Number(chainPem)] ?? {};
        if (!('name' in order) || order.name !== name || order.keyPem !== keyPem)
          this.violations.push(`the certificate of ${name} has another key`);
        return { chainPem, notBeforeMs: issuedAtMs, notAfterMs: issuedAtMs + this.lifetimeMs };
      },
    });
  }

  #note(kind: Event['kind'], { name, directory }: ModelOrder): void {
    this.events.push({ kind, name, directory, atMs: this.nowMs });
    const isLongLived = this.lifetimeMs > 11 * DAY;
    const isOver = {
      order: () => this.count(kind, undefined, 3 * HOUR) > 300,
      failure: () => this.count(kind, name, HOUR) > 5,
      certificate: () => isLongLived && this.count(kind, name, 7 * DAY) > 5,
    }[kind];
    if (isOver()) this.violations.push(`${name} exceeds the limit of each ${kind}`);
  }

  #openIssuer(directory: string, mayDie: () => void): Issuer {
    const { prng } = this;
    /** `name` is absent for the directory, which a leader must read to learn the time. */
    const serve = async <Result>(name: string | undefined, work: () => Result) => {
      mayDie();
      this.requests++;
      this.nowMs += 20 + prng.nextBelow(400);
      if (prng.chance(this.conditions.loss)) throw acmeError('the request is lost');
      const keys = name === undefined ? [] : [directory, `${directory}${name}`];
      if (keys.some((key) => (this.#blockedUntilMs.get(key) ?? 0) > this.nowMs))
        this.violations.push(`a request for '${name}' ignores Retry-After`);
      if (name && prng.chance(this.conditions.overload)) {
        const [status, key] = prng.chance(0.5) ? [503, directory] : [429, `${directory}${name}`];
        const retryAfterMs = 1_000 + prng.nextBelow(3 * HOUR);
        this.#announced = [key, this.nowMs + retryAfterMs];
        throw acmeError('rateLimited', { status, retryAfterMs });
      }
      const result = work();
      mayDie();
      if (prng.chance(this.conditions.loss)) throw acmeError('the answer is lost');
      return result;
    };
    const onOrder = <Result>(url: string, work: (order: ModelOrder) => Result) => {
      const order = this.#orders[Number(url)] as ModelOrder;
      if (order.directory !== directory) this.violations.push('an order goes to another issuer');
      return serve(order.name, () => work(order));
    };
    return {
      connect: (onTime) => serve(undefined, () => onTime(this.nowMs - (this.nowMs % 1_000))),
      register: (keyPem) => serve('', () => `${directory}${keyPem}`),
      listProfiles: () => ['short'],
      readRenewalInfo: async (issued) =>
        this.advise &&
        serve(undefined, () => {
          this.queriesMs.push(this.nowMs);
          return this.advise?.(issued);
        }),
      updateContact: () => serve('', () => {}),
      deactivate: ({ keyPem, url }) =>
        serve('', () => {
          if (url !== `${directory}${keyPem}`) this.violations.push(`${url} has another key`);
          if (keyPem === this.view().account?.keyPem) this.violations.push(`${url} is in use`);
          this.validated.delete(url);
        }),
      placeOrder: (_, name) =>
        serve(name, () => {
          if (this.refusal) throw this.refusal;
          const order: ModelOrder = {
            name,
            directory,
            placedAtMs: this.nowMs,
            status: 'pending',
            isAccepted: false,
          };
          const stored = this.state.row('certificate', name)?.issued?.chainPem;
          const last = this.#orders.findLastIndex((one) => one.name === name);
          const before = this.#orders[last];
          const isAlive = before?.isAccepted && before.status !== 'invalid' && `${last}` !== stored;
          if (isAlive && before.directory === directory && this.nowMs - before.placedAtMs < DAY)
            this.violations.push(
              `a second order for ${name} replaces one that is ${before.status}`,
            );
          this.#note('order', order);
          return `${this.#orders.push(order) - 1}`;
        }),
      readOrder: (_, url) =>
        onOrder(url, (order) => {
          if (order.status === 'processing' && prng.chance(0.5)) order.status = 'valid';
          return {
            status: order.status,
            authorizations: [url],
            finalize: url,
            certificate: url,
            error: undefined,
          };
        }),
      readAuthorization: (_, url) =>
        onOrder(url, ({ status }) => ({
          status,
          challenges: [
            {
              type: 'http-01',
              url,
              status,
              error: status === 'invalid' ? 'dns: no record' : undefined,
            },
          ],
        })),
      acceptChallenge: ({ registration }, url) =>
        onOrder(url, (order) => {
          this.validated.add(registration?.url ?? '');
          order.isAccepted = true;
          if (this.isStalled) return;
          order.status = this.broken.has(order.name) ? 'invalid' : 'ready';
          if (order.status === 'invalid') this.#note('failure', order);
        }),
      finalize: (_, url, request) =>
        onOrder(url, (order) => {
          if (order.status !== 'ready') throw acmeError('', { status: 403, type: 'orderNotReady' });
          Object.assign(order, {
            status: 'processing',
            keyPem: `${request}`,
            issuedAtMs: this.nowMs,
          });
          this.#note('certificate', order);
        }),
      download: (_, url) => onOrder(url, () => url),
    };
  }
}

const SETTINGS = readAcmeSettings({}, PRODUCTION, () => undefined);
