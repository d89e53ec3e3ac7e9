import type { IncomingMessage } from 'node:http';
import { attempt } from '../../base/attempt.ts';
import { withoutUndefined } from '../../base/collections.ts';
import type { Logger } from '../../base/logger.ts';
import type { Caller } from '../../model/access.ts';
import { type Actor, RECORD_MESSAGE, type RequestItem, toLogFields } from '../../model/history.ts';
import { runAsRequest, type WritingRequest } from '../../model/io/writing-request.ts';
import { taskName } from '../../model/service-model.ts';
import type { ApiBackend } from '../core/backend.ts';
import { classifyRequest, REPEATED_KINDS, type RequestKind } from '../core/recorded-requests.ts';

/** Refusals and repeats are limited in periods of this length. */
const PERIOD_MS = 300_000;
/** Further refusals of a caller are only counted. Rejected credentials, and further callers, count as one caller. */
const REFUSALS_MAX = 10;
const CALLERS_MAX = 20;
const REPEATS_MAX = 1_000;
const TEXT_CHARS_MAX = 300;

/** A client without a role has a credential that was rejected. */
export type RecordedCaller = Pick<Caller, 'name' | 'via' | 'from'> & Partial<Caller>;

interface Trail extends WritingRequest {
  readonly kind: RequestKind;
  readonly method: string;
  /** The query is left out, like the body: both may hold passwords. */
  readonly path: string;
  /** A request for `/shoal/v1/nodes/NODE/…` passes the server twice if it names this node. */
  passes: number;
}

/** Records the requests of this node's own clients: in its log at once, and on a manager in the history (ADR 67). */
export class RequestRecorder {
  readonly #backend: ApiBackend;
  readonly #log: Logger;
  readonly #trails = new WeakMap<IncomingMessage, Trail>();
  readonly #repeats = new Set<string>();
  readonly #refusals = new Map<string, { readonly actor: Actor; count: number }>();
  #timer: NodeJS.Timeout | undefined;

  constructor(backend: ApiBackend, log: Logger) {
    this.#backend = backend;
    this.#log = log;
  }

  begin(request: IncomingMessage, caller: RecordedCaller, routeName: string): void {
    const known = this.#trails.get(request);
    if (known !== undefined) known.passes++;
    // The node that took the request from its client records it.
    if (known !== undefined || caller.via === 'node') return;
    const { method = '', url = '' } = request;
    const raw = url.replace(/[?#].*/s, '').replace(/^\/v[\d.]+\//, '/');
    const path = attempt(() => decodeURIComponent(raw)) ?? raw;
    const [actor, kind] = [this.#toActor(caller), classifyRequest(`${method} ${path}`, routeName)];
    this.#trails.set(request, { actor, kind, method, path, passes: 1, isRecorded: false });
  }

  /** Runs the handler of an admitted request. Its commands to the store name the caller. */
  async run<Result>(request: IncomingMessage, handle: () => Result | Promise<Result>) {
    const trail = this.#trails.get(request);
    if (trail === undefined || trail.kind === 'read') return handle();
    // A join sends no command to the store, and tracking its context would slow down every promise of the node's start.
    if (trail.path === '/swarm/join') return handle();
    if (trail.kind === 'write' || trail.kind === 'update') return runAsRequest(trail, handle);
    const result = await handle();
    // Only an admin's answer has the tokens.
    if (trail.kind !== 'join_tokens_read' || trail.actor.role === 'admin') this.#addAccess(trail);
    return result;
  }

  /** @param reason The message of a refusal. */
  end(request: IncomingMessage, status: number, reason = ''): void {
    const trail = this.#trails.get(request);
    if (trail === undefined) return;
    trail.passes--;
    if (status === 403) this.#addRefusal(trail.actor, reason, trail);
    else if (trail.kind === 'write' && status < 300 && trail.passes === 0) this.#addAccess(trail);
    if (status >= 300) trail.isRecorded = true;
  }

  /** Records a connection that was refused before its first request. */
  reject(caller: RecordedCaller, reason: string): void {
    this.#addRefusal(this.#toActor(caller), reason);
  }

  /** Records the refusals that were only counted. */
  endPeriod(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const { actor, count: all } of this.#refusals.values()) {
      const count = all - REFUSALS_MAX;
      const note = `${count} more, which were only counted`;
      if (count > 0) this.#add({ kind: 'refusal', action: 'refuse', ...actor, note, count });
    }
    this.#refusals.clear();
    this.#repeats.clear();
  }

  #toActor({ name, role, via, credential, from }: RecordedCaller): Actor {
    const by = name.slice(0, TEXT_CHARS_MAX) || (via === 'socket' ? 'local' : 'unknown');
    const on = this.#backend.facts().hostname;
    return withoutUndefined({ by, role, via, credential, from: from || undefined, on });
  }

  #addAccess(trail: Trail): void {
    const { actor, kind, method, path, isRecorded } = trail;
    const note = `${method} ${path}`.slice(0, TEXT_CHARS_MAX);
    const key = JSON.stringify([actor, note]);
    trail.isRecorded = true;
    if (isRecorded || this.#repeats.has(key)) return;
    if (REPEATED_KINDS.includes(kind) && this.#repeats.size < REPEATS_MAX) {
      this.#startPeriod();
      this.#repeats.add(key);
    }
    this.#add({ kind, action: 'access', ...actor, note }, path);
  }

  #addRefusal(actor: Actor, reason: string, { method, path }: Partial<Trail> = {}): void {
    const own = `${actor.via} ${actor.by}`;
    const isOwn = actor.role && (this.#refusals.has(own) || this.#refusals.size < CALLERS_MAX);
    const key = isOwn ? own : '';
    const refusals = this.#refusals.get(key) ?? { actor: isOwn ? actor : {}, count: 0 };
    this.#refusals.set(key, refusals);
    this.#startPeriod();
    if (++refusals.count > REFUSALS_MAX) return;
    const parts = [path && `${method} ${path}`, reason].filter(Boolean);
    const note = parts.map((part) => part?.slice(0, TEXT_CHARS_MAX)).join(': ');
    this.#add({ kind: 'refusal', action: 'refuse', ...actor, note }, path);
  }

  #startPeriod(): void {
    this.#timer ??= setTimeout(() => this.endPeriod(), PERIOD_MS).unref();
  }

  #add(facts: Actor & Pick<RequestItem, 'kind' | 'action' | 'note' | 'count'>, path = ''): void {
    const item = { atMs: Date.now(), objectKind: 'request', ...this.#findObject(path), ...facts };
    this.#log.info(toLogFields(item), RECORD_MESSAGE);
    this.#backend.manager?.recordRequest(item);
  }

  /** Names the service or task in a path, because its id says nothing once it is gone. */
  #findObject(path: string): { readonly id: string; readonly name: string } {
    const ref = /\/(?:services|tasks|containers)\/([\w.-]{1,255})(?:\/|$)/.exec(path)?.[1];
    const { manager } = this.#backend;
    if (ref === undefined) return { id: '', name: '' };
    const isNamed = (id = '') => ref.length >= 12 && id.startsWith(ref);
    const task = manager
      ?.tasks()
      .find((one) => isNamed(one.id) || isNamed(one.status.container?.id));
    if (task !== undefined) return { id: task.id, name: taskName(task) };
    const service = manager?.service(ref);
    return { id: service?.id ?? '', name: service?.spec.name ?? ref };
  }
}
