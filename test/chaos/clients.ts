import { setTimeout as delay } from 'node:timers/promises';
import type { Prng } from '../../src/base/prng.ts';
import { bodyOf, call, outcomeOf, type Reply } from './api.ts';
import type { History } from './history.ts';

const PROBE_TIMEOUT_MS = 150;
const PROBE_OBJECTS_MAX = 40;

const base64 = (text: string) => Buffer.from(text).toString('base64');

export interface ClientContext {
  /** API sockets of the managers. */
  readonly managers: readonly string[];
  readonly history: History;
  readonly prng: Prng;
}

const managerOf = ({ managers, prng }: ClientContext) =>
  managers[prng.nextBelow(managers.length)] ?? '';
/** Some clients time out early, which leaves unknown outcomes. */
const timeoutOf = ({ prng }: ClientContext) => (prng.chance(0.15) ? 300 : 8_000);

const reasonOf = (reply: Reply) =>
  JSON.stringify(reply.kind === 'answer' ? reply.value : reply.why);

/** Creates, reads and removes config objects through random managers, one operation at a time. */
export async function runObjectClient(
  id: number,
  context: ClientContext,
  stop: AbortSignal,
): Promise<void> {
  const { prng } = context;
  const names: string[] = [];
  for (let turn = 0; !stop.aborted; turn++) {
    const dice = prng.nextFloat();
    const old = names[prng.nextBelow(Math.max(1, names.length))];
    if (old === undefined || dice < 0.4) {
      const name = `c${id}-${turn}`;
      if (await create(name, context)) names.push(name);
    } else if (dice < 0.8) await read(old, context);
    else if (await remove(old, context)) names.splice(names.indexOf(old), 1);
    await delay(5 + prng.nextFloat() * 40);
  }
}

/** @returns Whether the object may exist. */
async function create(name: string, context: ClientContext): Promise<boolean> {
  const { history, prng } = context;
  const input = { kind: 'create', data: base64(name) } as const;
  for (let attempt = 0; attempt < 2; attempt++) {
    const callMs = performance.now();
    const reply = await call(managerOf(context), 'POST', '/configs/create', {
      body: { Name: name, Labels: {}, Data: input.data },
      timeoutMs: timeoutOf(context),
    });
    const outcome = outcomeOf(reply);
    history.count(outcome);
    if (outcome === 'done' || outcome === 'exists') {
      history.addObject(name, input, callMs, outcome);
      return true;
    }
    if (outcome !== 'unknown') {
      history.refuse(name, reasonOf(reply));
      return false;
    }
    history.addObject(name, input, callMs, undefined);
    // A retry must not create the object twice.
    if (prng.chance(0.5)) return true;
  }
  return true;
}

async function read(name: string, context: ClientContext): Promise<void> {
  const { history } = context;
  const callMs = performance.now();
  const reply = await call(managerOf(context), 'GET', `/configs/${name}`, {
    timeoutMs: timeoutOf(context),
  });
  if (reply.kind !== 'answer' || (reply.status !== 200 && reply.status !== 404)) return;
  if (reply.stale) return history.count('stale');
  history.count('done');
  const config = bodyOf<{ readonly Spec: { readonly Data: string } }>(reply);
  history.addObject(name, { kind: 'read' }, callMs, config?.Spec.Data ?? '-');
}

/** @returns Whether the object was removed. */
async function remove(name: string, context: ClientContext): Promise<boolean> {
  const { history } = context;
  const callMs = performance.now();
  const reply = await call(managerOf(context), 'DELETE', `/configs/${name}`, {
    timeoutMs: timeoutOf(context),
  });
  const outcome = outcomeOf(reply);
  history.count(outcome);
  const isKnown = outcome === 'done' || outcome === 'missing';
  if (isKnown || outcome === 'unknown')
    history.addObject(name, { kind: 'remove' }, callMs, isKnown ? outcome : undefined);
  return outcome === 'done';
}

interface NodeJson {
  readonly Spec: { readonly Labels?: Readonly<Record<string, string>> };
  readonly Version: { readonly Index: number };
}

/** Uses a label of a node as a register: reads it, and replaces it if the node's version is unchanged. */
export async function runRegisterClient(
  id: number,
  nodeIds: readonly string[],
  context: ClientContext,
  stop: AbortSignal,
): Promise<void> {
  const { history, prng } = context;
  for (let turn = 0; !stop.aborted; turn++) {
    const nodeId = nodeIds[prng.nextBelow(nodeIds.length)] ?? '';
    const callMs = performance.now();
    const reply = await call(managerOf(context), 'GET', `/nodes/${nodeId}`, {
      timeoutMs: timeoutOf(context),
    });
    const node = bodyOf<NodeJson>(reply);
    if (node !== undefined) {
      const value = node.Spec.Labels?.['register'] ?? '-';
      history.addRegister(nodeId, { kind: 'read' }, callMs, value);
      history.count('done');
      if (prng.chance(0.6)) await swap(nodeId, node, value, `${id}.${turn}`, context);
    } else if (reply.kind === 'answer' && reply.stale) history.count('stale');
    await delay(5 + prng.nextFloat() * 60);
  }
}

async function swap(
  nodeId: string,
  { Spec, Version }: NodeJson,
  from: string,
  to: string,
  context: ClientContext,
): Promise<void> {
  const callMs = performance.now();
  const path = `/nodes/${nodeId}/update?version=${Version.Index}`;
  const reply = await call(managerOf(context), 'POST', path, {
    body: { ...Spec, Labels: { register: to } },
    timeoutMs: timeoutOf(context),
  });
  const outcome = outcomeOf(reply);
  context.history.count(outcome);
  if (outcome === 'done' || outcome === 'unknown') {
    const output = outcome === 'done' ? 'done' : undefined;
    context.history.addRegister(nodeId, { kind: 'swap', from, to }, callMs, output);
  }
}

/**
 * Measures how soon writes succeed after a fault: creates objects at each manager in turn with a timeout of 150 ms, without
 * pauses while `isHot`.
 */
export class Probe {
  readonly #context: ClientContext;
  /** Number of successes at which the probe slows down again. */
  #hotUntil = 0;
  readonly #names: string[] = [];
  readonly #successes: { readonly startMs: number; readonly endMs: number }[] = [];

  constructor(context: ClientContext) {
    this.#context = context;
  }

  /** Called at the start of a fault. */
  heat(): void {
    this.#hotUntil = this.#successes.length + 3;
  }

  get isHot(): boolean {
    return this.#successes.length < this.#hotUntil;
  }

  async run(stop: AbortSignal): Promise<void> {
    const { managers } = this.#context;
    for (let turn = 0; !stop.aborted; turn++) {
      await this.#create(`p-${turn}`, managers[turn % managers.length] ?? '');
      const calmUntilMs = performance.now() + 250;
      if (this.isHot) await delay(2);
      else {
        await this.#removeOldest();
        while (!this.isHot && !stop.aborted && performance.now() < calmUntilMs) await delay(5);
      }
    }
  }

  async #create(name: string, socket: string): Promise<void> {
    const { history } = this.#context;
    const input = { kind: 'create', data: base64(name) } as const;
    const startMs = performance.now();
    const reply = await call(socket, 'POST', '/configs/create', {
      body: { Name: name, Labels: {}, Data: input.data },
      timeoutMs: PROBE_TIMEOUT_MS,
    });
    const outcome = outcomeOf(reply);
    if (outcome === 'done' || outcome === 'exists') {
      history.addObject(name, input, startMs, outcome);
      this.#successes.push({ startMs, endMs: performance.now() });
      this.#names.push(name);
    } else if (outcome === 'unknown') history.addObject(name, input, startMs, undefined);
    else history.refuse(name, reasonOf(reply));
  }

  /** Keeps the number of objects small. */
  async #removeOldest(): Promise<void> {
    if (this.#names.length < PROBE_OBJECTS_MAX) return;
    const [name = ''] = this.#names.splice(0, 1);
    if (!(await remove(name, this.#context))) this.#names.push(name);
  }

  /** Time from `atMs` to the end of the first successful write that started later. */
  gapAfter(atMs: number): number | undefined {
    const first = this.#successes.find(({ startMs }) => startMs >= atMs);
    return first === undefined ? undefined : first.endMs - atMs;
  }
}
