/**
 * Decides whether a new task is ready, from its sockets, its responses and evidence about other tasks (ADR 62).
 *
 * Programs differ too much for absolute rules: an API may always respond to `/` with 404, and only a cluster's leader
 * may listen on some port. So a shortfall blocks a task only if the user has declared the port, clients use it, or
 * another task does better. Any other shortfall delays the task for a bounded time, and then becomes a warning.
 */
import type { Predecessor } from '../../model/readiness.ts';
import type { Evidence, ProbeAnswer, Witness } from '../../model/readiness-evidence.ts';
import type { PortConfig } from '../../model/service-model.ts';
import { passesProbe, routeOfProbe, type TaskListeners, type TaskProbe } from './probes.ts';

/** Time for a task to open its published ports, and with `shoal.ready-timeout=off` for everything else. */
export const LISTEN_GRACE_MS = 5000;
/** A task that responds with 502 to 504 while no other does better is given this long to warm up. */
const WARM_UP_MS = 30_000;
/** Assumed for a task that has not reported how long it took to open its ports. */
const STARTUP_MS_DEFAULT = 15_000;

type Protocol = keyof TaskListeners;

/** A way in which a task falls short. */
export type Lack =
  | { readonly kind: 'closed'; readonly port: number }
  | { readonly kind: 'inherited'; readonly port: number; readonly protocol: Protocol }
  | { readonly kind: 'check'; readonly port: number; readonly answer: ProbeAnswer }
  | {
      readonly kind: 'response';
      readonly port: number;
      readonly route: string;
      readonly answer: ProbeAnswer;
      /** What the previous task, or else the best other replica, responds to the same request. */
      readonly reference?: ProbeAnswer | undefined;
    };

export interface Situation {
  readonly ageMs: number;
  readonly limitMs: number;
  readonly open: TaskListeners;
  /** A probe whose port is closed has no answer. */
  readonly results: readonly { readonly probe: TaskProbe; readonly answer?: ProbeAnswer }[];
  readonly published: readonly PortConfig[];
  readonly predecessor: Predecessor | undefined;
  /** The task has a health check, which has passed. */
  readonly isHealthy: boolean;
  /** `undefined` if no manager can supply it. */
  readonly evidence: Evidence | 'pending' | undefined;
}

export interface Assessment {
  /** The task is ready if this is empty. */
  readonly blocking: readonly Lack[];
  readonly warnings: readonly Lack[];
  /** Ports that another replica serves, for which this task is the standby. */
  readonly standbyPorts: readonly number[];
}

/** Only a working application asks for a login. A 403 is no such proof: an empty document root gives one too. */
const ASKS_FOR_LOGIN = 401;
const RANK = { success: 0, clientError: 1, failure: 2 };

function rank(answer: ProbeAnswer): number {
  if (typeof answer !== 'number') return answer === 'accepted' ? RANK.success : RANK.failure;
  return answer < 400 ? RANK.success : answer < 500 ? RANK.clientError : RANK.failure;
}

/** These statuses come from a gateway or server whose application has not started yet. */
export const isWarmingUp = (answer: ProbeAnswer): boolean =>
  answer === 502 || answer === 503 || answer === 504;

export const isWorse = (answer: ProbeAnswer, reference: ProbeAnswer | undefined): boolean =>
  reference !== undefined && rank(answer) > rank(reference);

const knownEvidence = ({ evidence }: Situation) => (evidence === 'pending' ? undefined : evidence);

const findResponse = (witness: Witness | undefined, route: string | undefined) =>
  witness?.sample?.responses.find((one) => one.route === route);

/** Returns the age by which a task should have opened the ports for which another one needed `startupMs`. */
const expectedByMs = ({ limitMs }: Situation, startupMs = STARTUP_MS_DEFAULT) =>
  Math.min(LISTEN_GRACE_MS + 1.5 * startupMs, limitMs / 2);

export function assess(situation: Situation): Assessment {
  const blocking: Lack[] = [];
  const warnings: Lack[] = [];
  const standbyPorts = new Set<number>();
  for (const lack of listLacks(situation)) {
    if (isStandbyFor(lack, situation)) standbyPorts.add(lack.port);
    else if (blocks(lack, situation)) blocking.push(lack);
    else if (lack.kind !== 'response' || rank(lack.answer) === RANK.failure) warnings.push(lack);
  }
  return { blocking, warnings, standbyPorts: [...standbyPorts] };
}

function* listLacks(situation: Situation): Iterable<Lack> {
  const { results, predecessor, open } = situation;
  for (const { probe, answer } of results) {
    const { port } = probe;
    const route = routeOfProbe(probe);
    if (answer === undefined) yield { kind: 'closed', port };
    else if (route === undefined) {
      if (!passesProbe(probe, answer)) yield { kind: 'check', port, answer };
    } else if (rank(answer) > RANK.success && answer !== ASKS_FOR_LOGIN)
      yield { kind: 'response', port, route, answer, reference: findReference(route, situation) };
  }
  for (const protocol of ['tcp', 'udp'] as const)
    for (const port of predecessor?.[protocol] ?? [])
      if (!open[protocol].has(port)) yield { kind: 'inherited', port, protocol };
}

function findReference(route: string, situation: Situation): ProbeAnswer | undefined {
  const { previous, peers = [] } = knownEvidence(situation) ?? {};
  const ofPeers = peers.flatMap((peer) => findResponse(peer, route)?.answer ?? []);
  // The last sample of a stopped task is lost when its agent restarts. The status that it once reported stands in.
  const stored =
    previous?.sample || previous?.isRunning ? undefined : situation.predecessor?.httpStatus;
  return (
    findResponse(previous, route)?.answer ?? ofPeers.sort((a, b) => rank(a) - rank(b))[0] ?? stored
  );
}

function blocks(lack: Lack, situation: Situation): boolean {
  const { ageMs, limitMs, predecessor, evidence } = situation;
  if (lack.kind === 'inherited') return isPortRequired(lack.protocol, lack.port, situation);
  if (lack.kind !== 'response' || lack.answer === 'silent') return true;
  const isClientError = rank(lack.answer) === RANK.clientError;
  // A 4xx is suspicious only as a change from a working task. A rollback returns to a version that was accepted with it.
  if (isClientError && (predecessor === undefined || predecessor.isBroken)) return false;
  if (evidence === 'pending' || isWorse(lack.answer, lack.reference)) return true;
  if (isClientError || lack.answer === 'loop') return false;
  // The previous task used to work, so something that both need is down, and the new version cannot be evaluated.
  if (predecessor?.answersWell) return true;
  return isWarmingUp(lack.answer) && ageMs < Math.min(WARM_UP_MS, limitMs / 4);
}

/** Decides whether to keep waiting for a port on which the previous task listened. */
function isPortRequired(protocol: Protocol, port: number, situation: Situation): boolean {
  const { ageMs, published, predecessor, isHealthy, evidence, open } = situation;
  if (isHealthy) return false;
  if (published.some((one) => one.protocol === protocol && one.targetPort === port)) return true;
  if (evidence === 'pending' || ageMs < expectedByMs(situation, predecessor?.startupMs))
    return true;
  const use = evidence?.vipUsage?.ports.find(
    (one) => one.protocol === protocol && one.port === port,
  );
  if (use === undefined) return false;
  // A connection pool opens no new flows. A task without any listener cannot have moved its clients to another port.
  const hasConnections = protocol === 'tcp' && evidence?.previous?.sample?.connected.includes(port);
  return use.isRecent || hasConnections === true || open.tcp.size + open.udp.size === 0;
}

/** Returns whether the other task has what the new one lacks. */
export function doesBetter(witness: Witness, lack: Lack): boolean {
  const { sample } = witness;
  if (sample === undefined) return false;
  switch (lack.kind) {
    case 'inherited':
      return sample[lack.protocol].includes(lack.port);
    case 'closed':
      // The update may move the port.
      return sample.tcp.includes(lack.port) || sample.responses.some(({ passes }) => passes);
    case 'check':
      return findResponse(witness, undefined)?.passes === true;
    case 'response':
      return isWorse(lack.answer, findResponse(witness, lack.route)?.answer);
  }
}

/**
 * A standby looks like a broken task, so it is recognized by the other replicas: exactly one serves the port now, and
 * the task has had more time than that one needed. A task that replaces another also needs a precedent, namely that
 * the service already had a standby. Otherwise a broken version could replace one of two working replicas.
 */
function isStandbyFor(lack: Lack, situation: Situation): boolean {
  const { predecessor, ageMs } = situation;
  const { previous, peers = [] } = knownEvidence(situation) ?? {};
  // The balancers skip a closed port and a failing check, but would send visitors to an error response.
  if (lack.kind === 'response') return false;
  const running = previous?.isRunning ? [previous, ...peers] : peers;
  const [active, ...others] = running.filter((one) => doesBetter(one, lack));
  if (active === undefined || others.length > 0) return false;
  if (ageMs < expectedByMs(situation, active.startupMs)) return false;
  if (predecessor?.standbyPorts?.includes(lack.port)) return true;
  return predecessor === undefined && previous?.isRunning !== true && active.isSameVersion;
}
