/** One deployment at a time changes a stack: the one that holds its deploy lock (ADR 64). */

import { newId } from '../../base/io/ids.ts';
import { RESERVED_VIPS_MAX } from '../../model/fixed-vips.ts';
import {
  CAUSE_CHARS_MAX,
  DEPENDENCIES_MAX,
  DEPLOY_LOCK_LEASE_MS,
  type DeployLockRequest,
  describeOrigin,
  type ReleaseOrigin,
  type ReleaseResult,
  type StackHistory,
} from '../../model/releases.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import type { StackService } from '../compose/convert.ts';
import { CliError, ignoreCliError } from '../error.ts';
import { fixedVipsOf } from './vips.ts';
import { poll, type WaitOptions } from './wait.ts';

const RENEW_MS = DEPLOY_LOCK_LEASE_MS / 4;

const isRefused = (error: unknown, code: string) =>
  error instanceof CliError && error.detail.code === 'CLI_REFUSED' && error.detail.refusal === code;

/** Waits until no other deployment holds the deploy lock. */
export async function awaitFreeStack(api: SwarmApi, stack: string, options: WaitOptions) {
  const remedy = 'nothing was changed; try again when it has finished';
  const print = options.notify ?? options.print;
  return poll({ ...options, print, onStalled: undefined, remedy }, async () => {
    const history = await api.stackHistory(stack);
    if (history.turn === undefined) return { result: history, text: '' };
    const since = new Date(history.turn.startedAtMs).toISOString().slice(11, 19);
    const other = describeOrigin(history.turn.origin);
    return { text: `${stack}: waiting for the ${other}, started at ${since} UTC` };
  });
}

/** A held deploy lock on a stack. It is a lease, which expires if the client fails to release it. */
export class DeployLock {
  /** The managers refuse the writes of this client once the deploy lock is lost. */
  readonly api: SwarmApi;
  readonly #path: string;
  readonly #lost = new AbortController();
  #timer: NodeJS.Timeout | undefined;

  private constructor(api: SwarmApi, stack: string) {
    const id: string = newId();
    this.api = api.with({ turn: `${stack}/${id}` });
    this.#path = `/shoal/v1/stacks/${stack}/turns/${id}`;
  }

  /** Returns `undefined` if the stack has changed since `history` was read. */
  static async take(
    api: SwarmApi,
    { stack, version }: StackHistory,
    origin: ReleaseOrigin,
    services: readonly StackService[],
  ) {
    const dependsOn = services
      .flatMap(({ name, dependsOn }) => dependsOn.map(({ service }) => [name, service] as const))
      .slice(0, DEPENDENCIES_MAX);
    // A rollback has no file, and keeps the stored dependencies.
    const declared = origin.kind === 'deploy' && { dependsOn };
    const vips = services.flatMap(fixedVipsOf).slice(0, RESERVED_VIPS_MAX);
    const reserved = vips.length > 0 && { vips };
    const lock = new DeployLock(api, stack);
    try {
      await lock.#send({ action: 'take', version, origin, ...declared, ...reserved });
    } catch (error) {
      if (isRefused(error, 'SWARM_OUT_OF_SEQUENCE')) return undefined;
      throw error;
    }
    lock.#keep();
    return lock;
  }

  /** Aborts with the managers' refusal when the deploy lock is lost. */
  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  markWritten(): Promise<void> {
    return this.#send({ action: 'renew', result: { outcome: 'unconfirmed' } });
  }

  /** @throws CliError if the deploy lock is lost, which also aborts `signal`. */
  async renew(): Promise<void> {
    await this.#send({ action: 'renew' }).catch((error) => {
      if (isRefused(error, 'SWARM_PRECONDITION')) this.#lost.abort(error);
      throw error;
    });
  }

  /** A deploy lock that cannot be ended expires. */
  async end(given: ReleaseResult | undefined): Promise<void> {
    clearInterval(this.#timer);
    const result = given?.cause
      ? { ...given, cause: given.cause.slice(0, CAUSE_CHARS_MAX) }
      : given;
    await this.#send({ action: 'end', ...(result && { result }) }).catch(ignoreCliError);
  }

  #keep(): void {
    this.#timer = setInterval(() => this.renew().catch(() => {}), RENEW_MS).unref();
  }

  async #send(request: DeployLockRequest): Promise<void> {
    await this.api.client.call('POST', this.#path, request);
  }
}
