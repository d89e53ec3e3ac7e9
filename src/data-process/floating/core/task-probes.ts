import type { Core } from '../../../base/core.ts';

const INTERVAL_MS = 1000;
/** After a miss the node asks more tasks, and sooner. */
const RETRY = { ms: 250, probeCount: 3 };
/** Rounds are counted and not timed, so a process that stalls does not give up. */
const MISSES_MAX = 5;
/** A service that has missed this many rounds is asked at the usual pace again. */
const HURRIED_MISSES_MAX = 16;

/** A port of a task that the rows call ready, on the ingress network. */
export interface ProbeTarget {
  readonly address: string;
  readonly mac: number;
  readonly port: number;
}

export interface ProbedService {
  readonly id: string;
  /** The service publishes a UDP port, so its tasks may work without accepting a connection. */
  readonly hasUdp: boolean;
  /** The node needs to know. It also goes on asking while the service is silent. */
  readonly isWatched: boolean;
  /** Returns the present targets, the cheapest first. */
  listTargets(): readonly ProbeTarget[];
}

/** `unknown`: the node does not ask, or has only begun to. `assumed`: probes cannot tell. */
export type TaskReachability = 'unknown' | 'answers' | 'assumed' | 'silent';

export type ProbeInput =
  /** The list has all services with a ready task. */
  | { readonly kind: 'services'; readonly services: readonly ProbedService[] }
  | {
      readonly kind: 'answer';
      readonly address: string;
      readonly port: number;
      readonly isAccepted: boolean;
    }
  | { readonly kind: 'timeout' };

interface State {
  service: ProbedService;
  reach: TaskReachability;
  dueMs: number;
  /** This many rounds have begun since the last answer. */
  misses: number;
  cursor: number;
  /** This target has answered last, and is asked first. */
  last?: { readonly address: string; readonly port: number; readonly hasAccepted: boolean };
}

const isSame = (a: Omit<ProbeTarget, 'mac'>, b: Omit<ProbeTarget, 'mac'> | undefined) =>
  a.address === b?.address && a.port === b.port;

/**
 * Finds out whether this node reaches a task of each service. The rows cannot tell: they grow old without the agent or
 * the swarm. One answer is enough, because the balancer skips the tasks that fail.
 */
export class TaskProbes implements Core<ProbeInput, ProbeTarget[]> {
  #states = new Map<string, State>();
  readonly #probes: ProbeTarget[] = [];

  reachOf(id: string): TaskReachability {
    return this.#states.get(id)?.reach ?? 'unknown';
  }

  step(input: ProbeInput, nowMs: number): void {
    if (input.kind === 'services') this.#setServices(input.services, nowMs);
    for (const state of this.#states.values())
      if (input.kind === 'answer') this.#onAnswer(state, input, nowMs);
      else if (nowMs >= state.dueMs) this.#ask(state, nowMs);
  }

  takeReady(): ProbeTarget[] {
    return this.#probes.splice(0);
  }

  nextDeadlineMs(): number | undefined {
    const dueMs = Math.min(...Array.from(this.#states.values(), (state) => state.dueMs));
    return dueMs === Infinity ? undefined : dueMs;
  }

  #setServices(services: readonly ProbedService[], nowMs: number): void {
    const states = services.flatMap((service): [string, State][] => {
      const known = this.#states.get(service.id);
      if (!service.isWatched && known?.reach !== 'silent') return [];
      const state = known ?? { service, reach: 'unknown', dueMs: nowMs, misses: 0, cursor: 0 };
      state.service = service;
      return [[service.id, state]];
    });
    this.#states = new Map(states);
  }

  #ask(state: State, nowMs: number): void {
    const { service, last, misses } = state;
    const targets = service.listTargets();
    // A task that serves only UDP may drop all TCP.
    const isMute = service.hasUdp && last === undefined;
    if (targets.length === 0) state.reach = 'assumed';
    else if (misses >= MISSES_MAX) state.reach = isMute ? 'assumed' : 'silent';
    const first = targets.find((one) => isSame(one, last)) ?? targets[0];
    if (last !== undefined && !targets.some((one) => isSame(one, last)))
      state.last = { ...last, hasAccepted: false };
    if (first !== undefined && misses === 0) this.#probes.push(first);
    for (let i = 0; first !== undefined && misses > 0 && i < RETRY.probeCount; i++)
      this.#probes.push(targets[state.cursor++ % targets.length] as ProbeTarget);
    if (first !== undefined) state.misses += 1;
    state.dueMs =
      nowMs + (first !== undefined && misses < HURRIED_MISSES_MAX ? RETRY.ms : INTERVAL_MS);
  }

  #onAnswer(state: State, answer: Extract<ProbeInput, { kind: 'answer' }>, nowMs: number): void {
    const { address, port, isAccepted } = answer;
    if (state.misses === 0 || !state.service.listTargets().some((one) => isSame(one, answer)))
      return;
    // A refusal shows that the task's interface is there, which is all that can be known of UDP.
    if (!isAccepted && (!state.service.hasUdp || state.last?.hasAccepted)) return;
    state.last = { address, port, hasAccepted: isAccepted };
    state.reach = 'answers';
    state.misses = 0;
    // The services are asked together, which wakes the process once.
    state.dueMs = nowMs + INTERVAL_MS - (nowMs % INTERVAL_MS);
  }
}
