import {
  asObject,
  asText,
  asTextMap,
  asTexts,
  type JsonValue,
} from '../../../api/wire/json-values.ts';
import { parseJson } from '../../../base/json.ts';
import {
  type Constraint,
  parseConstraint,
  parseEachConstraint,
} from '../../../model/constraint.ts';
import { claimsOf, isOnHostNetwork } from '../wire/claims.ts';
import { parseExpression, type Requirements } from './filters.ts';
import { POLICY_LABEL } from './reschedule.ts';

/** Container labels that record the requested scheduling, as in the classic Swarm. */
const LABELS = {
  affinity: 'com.docker.swarm.affinities',
  constraint: 'com.docker.swarm.constraints',
  reschedule: POLICY_LABEL,
} as const;
type Kind = keyof typeof LABELS;

/** Expressions of each kind in one request. */
export const EXPRESSIONS_MAX = 64;

export interface CreateRequest {
  /** The body for the engine. Scheduling expressions are moved from the environment to labels. */
  readonly body: JsonValue;
  readonly requirements: Requirements;
  /** The user-defined network; empty if there is none. */
  readonly network: string;
}

/** Reads `POST /containers/create`. @returns An error message if it is invalid. */
export function parseCreate(body: unknown): CreateRequest | string {
  const whole = asObject(body);
  const hostConfig = asObject(whole['HostConfig']);
  const { env, expressions } = split(asTexts(whole['Env']));
  const labels: Record<string, string> = { ...asTextMap(whole['Labels']) };
  const texts = {} as Record<Kind, readonly string[]>;
  for (const kind of Object.keys(LABELS) as Kind[]) {
    const all = [...asTexts(parseJson(labels[LABELS[kind]] ?? '')), ...expressions[kind]];
    if (all.length > EXPRESSIONS_MAX) return `more than ${EXPRESSIONS_MAX} expressions`;
    texts[kind] = all;
    if (all.length > 0) labels[LABELS[kind]] = JSON.stringify(all);
  }
  const error = reschedulePolicyError(texts.reschedule);
  if (error !== undefined) return error;
  const constraints = parseEachConstraint(texts.constraint, parseExpression);
  if (typeof constraints === 'string') return constraints;
  const affinities = parseEachConstraint(texts.affinity, parseExpression);
  if (typeof affinities === 'string') return affinities;
  const mode = asText(hostConfig['NetworkMode']);
  return {
    body: { ...whole, Env: env, Labels: labels },
    network: /^(?:|default|bridge|host|none|nat|container:.*)$/.test(mode) ? '' : mode,
    requirements: {
      image: asText(whole['Image']),
      constraints,
      affinities,
      isOnHostNetwork: isOnHostNetwork(hostConfig),
      dependencies: dependenciesOf(hostConfig),
      ...claimsOf(whole, hostConfig),
    },
  };
}

/** Adds a preference for a node. It is not recorded in the container's labels. */
export function preferringNode(request: CreateRequest, node: string): CreateRequest {
  return withExpression(request, 'constraints', parseConstraint(`node==~${node}`));
}

export function onlyWithImage(request: CreateRequest): CreateRequest {
  const image = parseConstraint(`image==${request.requirements.image}`);
  return withExpression(request, 'affinities', image);
}

export function onlyOnNode(request: CreateRequest, nodeId: string): CreateRequest {
  const here = { key: 'node', isEqual: true, isSoft: false, value: nodeId };
  return withExpression(request, 'constraints', here);
}

function withExpression(
  request: CreateRequest,
  kind: 'affinities' | 'constraints',
  parsed: Constraint | string,
): CreateRequest {
  if (typeof parsed === 'string') return request;
  return {
    ...request,
    requirements: { ...request.requirements, [kind]: [...request.requirements[kind], parsed] },
  };
}

/** Removes node names from references to containers and networks: the engine knows only its own. */
export function localBody(body: JsonValue, localName: (ref: string) => string): JsonValue {
  const HostConfig = { ...asObject(body['HostConfig']) };
  for (const key of ['VolumesFrom', 'Links'])
    if (HostConfig[key])
      HostConfig[key] = asTexts(HostConfig[key]).map((ref) => withLocalName(ref, localName));
  const mode = asText(HostConfig['NetworkMode']);
  const prefix = mode.startsWith(CONTAINER_MODE) ? CONTAINER_MODE : '';
  if (mode !== '') HostConfig['NetworkMode'] = prefix + localName(mode.slice(prefix.length));
  const networking = asObject(body['NetworkingConfig']);
  const endpoints = Object.entries(asObject(networking['EndpointsConfig']));
  if (endpoints.length === 0) return { ...body, HostConfig };
  const EndpointsConfig = Object.fromEntries(
    endpoints.map(([name, one]) => [localName(name), one]),
  );
  return { ...body, HostConfig, NetworkingConfig: { ...networking, EndpointsConfig } };
}

const CONTAINER_MODE = 'container:';

/** Replaces the name in `db:alias` or `db:ro`. */
function withLocalName(text: string, localName: (ref: string) => string): string {
  const [ref = '', ...rest] = text.split(':');
  return [localName(ref), ...rest].join(':');
}

function dependenciesOf(hostConfig: JsonValue): Requirements['dependencies'] {
  const refOf = (text: string) => text.split(':', 1)[0] ?? '';
  const mode = asText(hostConfig['NetworkMode']);
  return [
    ...asTexts(hostConfig['VolumesFrom']).map((text) => ({
      ref: refOf(text),
      text: `--volumes-from=${text}`,
    })),
    ...asTexts(hostConfig['Links']).map((text) => ({ ref: refOf(text), text: `--link=${text}` })),
    ...(mode.startsWith(CONTAINER_MODE)
      ? [{ ref: mode.slice(CONTAINER_MODE.length), text: `--net=${mode}` }]
      : []),
  ];
}

/** Separates scheduling expressions, such as `constraint:node==node1`, from the environment. */
function split(env: readonly string[]) {
  const expressions: Record<Kind, string[]> = { affinity: [], constraint: [], reschedule: [] };
  const rest: string[] = [];
  for (const one of env) {
    const at = one.indexOf(':');
    const kind = one.slice(0, at);
    if (at > 0 && Object.hasOwn(expressions, kind))
      expressions[kind as Kind].push(one.slice(at + 1));
    else rest.push(one);
  }
  return { env: rest, expressions };
}

function reschedulePolicyError(policies: readonly string[]): string | undefined {
  const [policy] = policies;
  if (policies.length > 1) return 'too many reschedule policies';
  if (policy === undefined || policy === 'off') return undefined;
  return policy === 'on-node-failure' ? undefined : `invalid reschedule policy: ${policy}`;
}

/** Length of the default hostname, a prefix of the container's id. */
const HOSTNAME_CHARS = 12;

/** Builds a create request that reproduces an inspected container. */
export function bodyOf(inspected: JsonValue): JsonValue {
  const { Hostname, MacAddress: _, ...config } = asObject(inspected['Config']);
  const isOwnHostname = Hostname !== asText(inspected['Id']).slice(0, HOSTNAME_CHARS);
  return {
    ...config,
    ...(isOwnHostname ? { Hostname } : {}),
    HostConfig: asObject(inspected['HostConfig']),
  };
}
