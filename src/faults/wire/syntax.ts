import { parseDurationMs } from '../../base/duration.ts';
import type { DnsEffect } from '../../model/fault-subscription.ts';
import { invalidFault } from './invalid.ts';
import {
  DURATION_MS_MAX,
  DURATION_MS_MIN,
  type Effect,
  effectSchema,
  type Fault,
  type FaultDefaults,
  type FaultKind,
  type FaultRequest,
  PATHS,
  PLANES,
  type Plane,
  SEED_MAX,
  SWARM_PLANES,
  TOPOLOGIES,
} from './messages.ts';
import { parseNamePatterns } from './name-patterns.ts';
import { parseSides, readTerms, type Term } from './sides.ts';

export { invalidFault };

/** A random schedule has one fault per phase, and leaves room for others. */
export const RANDOM_PHASES_MAX = 16;

interface Amount {
  readonly wanted: string;
  /** The fields of the effect, not yet validated. */
  read(text: string): object;
}

const SHARE: Amount = {
  wanted: 'a percentage above 0 and up to 100',
  read: (text) => ({ share: Number(/^([\d.]+)%$/.exec(text)?.[1]) / 100 }),
};

const DELAY: Amount = {
  wanted: 'a duration of up to 10s, with a jitter that is not larger',
  read(text) {
    const [, ms = '', jitter = '0'] = /^([^\u00b1+]*)(?:(?:\u00b1|\+\/?-)(.*))?$/.exec(text) ?? [];
    return { ms: parseDurationMs(ms), jitterMs: parseDurationMs(jitter) };
  },
};

const RATE: Amount = {
  wanted: 'a rate in kbit, Mbit or Gbit, at least 8kbit',
  read(text) {
    const [, count, unit = ''] = /^([\d.]+)([kmg])bit(?:\/s)?$/.exec(text.toLowerCase()) ?? [];
    return { bitsPerSecond: Number(count) * 1000 ** ('kmg'.indexOf(unit) + 1) };
  },
};

const LATENCY: Amount = {
  wanted: 'a duration of up to 10s',
  read: (text) => ({ ms: parseDurationMs(text) }),
};

const STEP: Amount = {
  wanted: 'a step from -24h to +24h',
  read: (text) => ({
    ms: Number(parseDurationMs(text.replace(/^[+-]/, ''))) * (text.startsWith('-') ? -1 : 1),
  }),
};

const UPLINK: Amount = {
  wanted: "the name of one of the node's uplinks",
  read: (text) => ({ uplink: text }),
};

const RCODE: Amount = {
  wanted: 'SERVFAIL or NXDOMAIN',
  read: (text) => ({ rcode: text.toUpperCase() }),
};

interface Kind {
  /** `nodes`: one list of nodes or tasks, instead of sides. */
  readonly on: 'links' | 'nodes';
  readonly amount?: Amount;
  readonly example: string;
}

const KINDS: Readonly<Record<FaultKind, Kind>> = {
  partition: { on: 'links', example: '"a,b|c"' },
  loss: { on: 'links', amount: SHARE, example: '20% a-b' },
  delay: { on: 'links', amount: DELAY, example: '80ms±20ms a-b' },
  duplicate: { on: 'links', amount: SHARE, example: '5% a-b' },
  reorder: { on: 'links', amount: SHARE, example: '10% a-b' },
  rate: { on: 'links', amount: RATE, example: '10Mbit a-b' },
  reset: { on: 'links', example: 'service:web-service:db' },
  'dns-error': { on: 'nodes', amount: RCODE, example: 'SERVFAIL service:web' },
  'dns-timeout': { on: 'nodes', example: 'service:web' },
  'dns-delay': { on: 'nodes', amount: LATENCY, example: '2s service:web' },
  pause: { on: 'nodes', example: 'a' },
  stop: { on: 'nodes', example: 'a' },
  kill: { on: 'nodes', example: 'a' },
  crash: { on: 'nodes', example: 'task:db.1' },
  reboot: { on: 'nodes', example: 'a' },
  'uplink-down': { on: 'nodes', amount: UPLINK, example: 'eth0 a' },
  'disk-slow': { on: 'nodes', amount: LATENCY, example: '200ms a' },
  'disk-full': { on: 'nodes', example: 'task:db.1' },
  'disk-error': { on: 'nodes', example: 'task:db.1' },
  clock: { on: 'nodes', amount: STEP, example: '+1h a' },
};

const PROCESS_KINDS: readonly string[] = ['pause', 'kill', 'stop', 'crash'];

export const isDnsEffect = (effect: Effect): effect is DnsEffect => effect.kind.startsWith('dns-');

/** Kinds that end the agent's program and start it again. */
export const restartsAgent = (kind: FaultKind) =>
  kind === 'stop' || kind === 'kill' || kind === 'reboot';
/** Kinds during which the agent does not answer. */
export const interruptsAgent = (kind: FaultKind) => kind === 'pause' || restartsAgent(kind);

export const isNetworkFault = ({ effect }: Pick<Fault, 'effect'>): boolean =>
  KINDS[effect.kind].on === 'links' || effect.kind === 'uplink-down';

/** Faults of nodes that drop their packets to all other nodes. */
export const cutsOffNode = (kind: string): boolean => kind === 'reboot' || kind === 'uplink-down';

/** Whether a fault stops tasks, and keeps them down until its end. */
export const holdsTasks = ({ effect, between }: Pick<Fault, 'effect' | 'between'>): boolean =>
  between !== undefined && (effect.kind === 'stop' || effect.kind === 'crash');

/** Whether a fault pauses, stops or kills tasks, as opposed to agents. */
export const signalsTasks = ({ effect, between }: Pick<Fault, 'effect' | 'between'>): boolean =>
  between !== undefined && PROCESS_KINDS.includes(effect.kind);

/** Whether a fault acts on the volumes of tasks. Only a scenario's lab has these, so they are never sent to an agent. */
export const isDiskFault = ({ effect, between }: Pick<Fault, 'effect' | 'between'>): boolean =>
  between !== undefined && effect.kind.startsWith('disk-');

/** A fault whose nodes are not yet looked up. */
export interface ParsedFault extends Omit<Fault, 'id' | 'by'> {
  readonly on: 'links' | 'nodes';
  readonly where: string;
  readonly isOneWay: boolean;
}

/** @param exists See `parseSides`. @throws SwarmError SWARM_INVALID */
export function parseFault(
  request: FaultRequest,
  defaults: FaultDefaults = {},
  exists: (name: string) => boolean = () => false,
): ParsedFault {
  const [kind = '', ...words] = request.fault.trim().split(/\s+/);
  if (!Object.hasOwn(KINDS, kind))
    throw invalidFault(`unknown fault '${kind}': use one of ${Object.keys(KINDS).join(', ')}`);
  const { on, amount, example: usual } = KINDS[kind as FaultKind];
  const isOfVolumes = kind === 'disk-slow' && /\b(?:task|service|stack):/i.test(request.fault);
  const example = isOfVolumes ? '200ms task:db.1' : usual;
  const value = (amount && words.shift()) ?? '';
  const effect = effectSchema.safeParse({ kind, ...amount?.read(value) }).data;
  if (effect === undefined)
    throw invalidFault(
      `${kind} needs ${amount?.wanted}, not '${value}': write for example ${kind} ${example}`,
    );
  if (words.length === 0)
    throw invalidFault(`${kind} needs a target: write for example ${kind} ${example}`);
  const isOneWay = request['one-way'] ?? false;
  if (kind === 'uplink-down' && (isOneWay || (request.plane ?? request.paths) !== undefined))
    throw invalidFault(
      `${kind} drops all that Shoal sends through the uplink: omit 'plane', 'paths' and 'one-way'`,
    );
  if (!isDnsEffect(effect) && request.names !== undefined)
    throw invalidFault(`${kind} is not a DNS fault: omit 'names'`);
  const names = parseNamePatterns(request.names);
  if (on === 'nodes' && (isOneWay || request.plane !== undefined))
    throw invalidFault(`${kind} is not a network fault: omit 'plane' and 'one-way'`);
  const where = words.join(' ').replace(/^"(.*)"$/, '$1');
  const sides = parseSides(where, exists);
  if (on === 'nodes' && request.paths !== undefined)
    throw invalidFault(`${kind} is not a network fault: omit 'paths'`);
  if (kind === 'reset' && (sides === undefined || isOneWay))
    throw invalidFault(
      `reset aborts connections of tasks, in both directions, so it accepts neither nodes nor 'one-way': write for example reset ${example}`,
    );
  if (kind === 'crash' && sides === undefined)
    throw invalidFault(
      `crash applies to tasks: write for example crash ${example}, or use kill or reboot for a node`,
    );
  if (isDnsEffect(effect) || kind === 'disk-full' || kind === 'disk-error')
    checkTaskList(kind, sides, example);
  else if (kind === 'disk-slow' && sides !== undefined)
    checkTaskList(kind, sides, '200ms task:db.1');
  else if (sides !== undefined && on === 'nodes') checkSubjects(kind, sides);
  else if (sides !== undefined) checkSides(request, where, sides);
  const paths = on === 'links' && !sides ? pathsOf(request, defaults) : undefined;
  const plane = request.plane ?? (paths === 'all' ? 'all' : undefined);
  const parsed: ParsedFault = {
    ...(paths && { paths }),
    text: `${kind} ${value}`.trim(),
    effect,
    ...(names && { names }),
    on,
    where,
    ...(sides && {
      between: { sides: on === 'links' && sides.length === 1 ? [...sides, []] : sides, isOneWay },
    }),
    isOneWay,
    planes: (on === 'links' && !sides) || cutsOffNode(kind) ? planesOf(plane) : [],
    forMs: durationOf('for', request.for ?? '1m'),
    afterMs: durationOf('after', request.after ?? '0', 0),
    ...(request.flap !== undefined && { flapMs: durationOf('flap', request.flap) }),
  };
  return {
    ...parsed,
    ...(holdsTasks(parsed) && { holdsDown: true }),
    ...parseTopology(request, parsed),
  };
}

function checkSubjects(kind: string, sides: readonly string[][]): void {
  if (!PROCESS_KINDS.includes(kind))
    throw invalidFault(
      `${kind} applies to nodes, not to services: for tasks, use pause, stop, crash or kill`,
    );
  checkTaskList(kind, sides, 'task:db.1,task:db.2');
}

function checkTaskList(
  kind: string,
  sides: readonly string[][] | undefined,
  example: string,
): void {
  const isTask = (term: Term) => term.kind !== 'address' && !term.port;
  if (sides?.length !== 1 || !readTerms(sides.flat()).every(isTask))
    throw invalidFault(
      `${kind} needs one list of tasks, services or stacks: write for example ${kind} ${example}`,
    );
}

function checkSides(request: FaultRequest, where: string, sides: readonly string[][]): void {
  if (request.plane !== undefined)
    throw invalidFault(`a fault between services affects only their own packets: omit 'plane'`);
  if (request.paths !== undefined && oneOf('paths', request.paths, PATHS) !== 'all')
    throw invalidFault(`a fault between services always applies on all paths: omit 'paths'`);
  if (request['one-way'] && sides.length > 2)
    throw invalidFault(
      `a one-way fault needs exactly two sides, but '${where}' has ${sides.length}`,
    );
}

function parseTopology(
  request: FaultRequest,
  parsed: ParsedFault,
): Pick<Fault, 'topology' | 'seed'> {
  if (request.topology === undefined) {
    if (request.seed === undefined) return {};
    throw invalidFault(`'seed' chooses the replicas of a topology: add 'topology', or omit 'seed'`);
  }
  const topology = oneOf('topology', request.topology, TOPOLOGIES);
  const [members = [], others] = parsed.between?.sides ?? [];
  if (
    others?.length !== 0 ||
    readTerms(members).some(({ kind, port }) => port || kind === 'address')
  )
    throw invalidFault(
      `a topology needs a network fault and one list of services or replicas, without ports: write for example partition service:db`,
    );
  if (parsed.isOneWay)
    throw invalidFault(
      `a topology sets the direction: omit 'one-way', or use the topology 'one-way'`,
    );
  if (parsed.effect.kind === 'reset' && (topology === 'one-way' || topology === 'random'))
    throw invalidFault(
      `reset applies in both directions, but this topology can be one-way: use isolate, majority or bridge`,
    );
  if (topology === 'random') checkPhases(parsed);
  return request.seed === undefined ? { topology } : { topology, seed: seedOf(request.seed) };
}

/** @throws SwarmError SWARM_INVALID */
export function seedOf(given: number | string): number {
  const seed = /^\d{1,10}$/.test(String(given).trim()) ? Number(given) : Infinity;
  if (seed <= SEED_MAX) return seed;
  throw invalidFault(`'seed' must be an integer from 0 to ${SEED_MAX}, not '${given}'`);
}

function checkPhases({ afterMs, forMs, flapMs = forMs }: ParsedFault): void {
  if (Math.floor(forMs / flapMs) > RANDOM_PHASES_MAX || afterMs + forMs > DURATION_MS_MAX)
    throw invalidFault(
      `a random schedule has at most ${RANDOM_PHASES_MAX} phases, and ends within 1h: raise 'flap' (the duration of a phase), or lower 'for' (the total duration)`,
    );
}

function oneOf<Value extends string>(key: string, text: string, values: readonly Value[]): Value {
  const value = values.find((one) => one === text.trim().toLowerCase());
  if (value !== undefined) return value;
  throw invalidFault(`'${key}' must be one of ${values.join(', ')}, not '${text}'`);
}

function pathsOf(request: FaultRequest, defaults: FaultDefaults): Fault['paths'] {
  const hasTaskTraffic = planesOf(request.plane).some((one) => one === 'data' || one === 'all');
  if (request.paths === undefined) return (hasTaskTraffic && defaults.paths) || 'direct';
  const paths = oneOf('paths', request.paths, PATHS);
  if (paths === 'all' && !hasTaskTraffic)
    throw invalidFault(
      `'paths: all' applies to task traffic, which 'plane' excludes: add 'data' to 'plane', or omit 'paths'`,
    );
  return paths;
}

function planesOf(text: string | undefined): Plane[] {
  const names = text?.split(',').map((name) => name.trim()) ?? SWARM_PLANES;
  const unknown = names.find((name) => !PLANES.includes(name as Plane));
  if (unknown !== undefined)
    throw invalidFault(`unknown plane '${unknown}': use ${PLANES.join(', ')}`);
  return PLANES.filter((plane) => names.some((name) => name === plane));
}

/** @throws SwarmError SWARM_INVALID */
export function durationOf(name: string, text: string, minMs = DURATION_MS_MIN): number {
  const ms = parseDurationMs(text);
  if (ms !== undefined && ms >= minMs && ms <= DURATION_MS_MAX) return Math.round(ms);
  throw invalidFault(
    `'${name}' must be a duration from ${minMs}ms to 1h, such as 30s, not '${text}'`,
  );
}
