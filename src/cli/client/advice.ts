// The API answers in Docker's words, which programs match. This file turns them into those of the `shoal` command.
import { isInSubnet, withoutPrefix } from '../../base/ip-address.ts';
import { isSlipOf, nearestWord } from '../../base/nearest-word.ts';
import { readReason } from '../../model/task-reasons.ts';
import type { NetworkJson, NodeJson, TaskJson } from './docker-json.ts';
import { type DockerRefusal, readDockerRefusal } from './docker-refusal.ts';

/** An error response of the server on the socket. */
export interface Refused {
  readonly socket: string;
  readonly path: string;
  /** The body of the request. */
  readonly body?: unknown;
  readonly status: number;
  readonly message: string;
  /** Shoal's own routes add a code to their errors. */
  readonly code: string | undefined;
  /** The server is a Shoal agent, and not a container engine. */
  readonly isAgent: boolean;
}

/** Asks the same agent for more facts. Resolves to `undefined` if that fails. */
export type LookUp = <Answer>(path: string) => Promise<Answer | undefined>;

/** A message names few objects; each costs a request. */
const NAMED_IDS_MAX = 8;
const LISTED_NAMES_MAX = 5;
const KIND_AND_ID = /\b(node|network|service|task|secret|config) ([0-9a-z]{25})\b/g;
/** Remedies for "is in use" errors. `service` applies to a network that a service is attached to. */
const IN_USE_REMEDIES: Readonly<Record<string, string>> = {
  service: 'remove the service, or take it off the network with --network-rm',
  secret: "detach it first with 'shoal service update --secret-rm SECRET SERVICE'",
  config: "detach it first with 'shoal service update --config-rm CONFIG SERVICE'",
};

/** One sentence for the user of the `shoal` command: objects have their names, and the remedy fits this node. */
export async function explainRefusal(refused: Refused, lookUp: LookUp): Promise<string> {
  const refusal = readDockerRefusal(refused.message);
  const missing = explainMissingRoute(refused, refusal);
  if (!refused.isAgent) return missing ?? refusal.text;
  return nameObjects(missing ?? (await advise(refusal, refused.body, lookUp)), lookUp);
}

/** The remedy for a name that no object has: the nearest name, or the command that lists them. */
export function suggestName(kind: string, ref: string, known: readonly string[]): string {
  const others = known.filter((name) => name !== ref);
  // In a short name, two swapped letters are too many edits for the nearest word.
  const nearest = nearestWord(ref, others) ?? others.find((name) => isSlipOf(ref, name));
  const list = kind === 'task' ? 'service ps' : `${kind} ls`;
  return nearest === undefined ? `see 'shoal ${list}'` : `did you mean ${nearest}?`;
}

async function advise(refusal: DockerRefusal, body: unknown, lookUp: LookUp): Promise<string> {
  const { code, text, reason = '', kind = '', ref = '' } = refusal;
  switch (code) {
    case 'SWARM_NOT_MANAGER':
      return whyNoManager(lookUp);
    case 'SWARM_INACTIVE':
      return reason;
    case 'SWARM_NAME_TAKEN':
      return explainTakenName(kind, ref, text);
    case 'SWARM_NOT_PART':
      return 'this node is not part of a swarm';
    case 'SWARM_ALREADY_ACTIVE':
      return (await readNodeState(lookUp)) === 'pending'
        ? "this node is already part of a swarm, or still trying to join one: see 'shoal status', or run 'shoal swarm leave' first"
        : "this node is already part of a swarm: run 'shoal swarm leave' first";
    case 'SWARM_LOCKED':
      return "this manager is locked: run 'shoal swarm unlock'";
    case 'SWARM_NO_QUORUM':
      return whyNoLeader(lookUp);
    case 'SWARM_JOIN_TIMEOUT':
      return `this node has not joined yet${reason && ` (${reason})`}, and keeps trying: see 'shoal status'`;
    case 'SWARM_TOKEN_MALFORMED':
    case 'SWARM_TOKEN_REFUSED':
      return "the join token is invalid: run 'shoal swarm join-token worker' on a manager";
    case 'SWARM_AMBIGUOUS_ADDRESS':
      return `${text}: give --advertise-addr`;
    case 'SWARM_OUT_OF_SEQUENCE':
      return 'the object was modified concurrently: repeat the command';
    case 'SWARM_NODE_NOT_DOWN':
      return `${text}: run 'shoal swarm leave' on it, or pass --force`;
    case 'SWARM_IN_USE':
      return `${text}: ${IN_USE_REMEDIES[kind] ?? 'stop or detach what uses the network first'}`;
    case 'SWARM_NOT_ATTACHABLE':
      return `${text}: use a network created with --attachable, or with 'attachable: true' in a compose file`;
    case 'SWARM_NOT_FOUND':
      return `${kind} ${ref} not found: ${suggestName(kind, ref, await listNames(kind, lookUp))}`;
  }
  const taken = readReason('portTaken', text);
  if (taken) {
    const remedy = taken.use.includes(':') ? '' : ': publish another port';
    return text.replace(` (${taken.id})`, '') + remedy;
  }
  if (readReason('lastManager', text)) return `${text}: promote another node first`;
  if (readReason('poolOverlaps', text))
    return `${text}${await nameOverlaps(body, lookUp)}: choose another subnet, or omit it to get a free one`;
  const isDiskFull = /^(?:ENOSPC|EDQUOT)\b/.test(text);
  return isDiskFull ? `a disk of the agent's host is full (${text}): free some space` : text;
}

function explainTakenName(kind: string, name: string, text: string): string {
  if (kind === 'service')
    return `service ${name} already exists: choose another name, or use 'shoal service update'`;
  return kind === 'secret' || kind === 'config'
    ? `${text}: its content cannot change, so create one with a new name, and swap them with 'shoal service update --${kind}-rm OLD --${kind}-add NEW SERVICE'`
    : `${text}: choose another name, or remove it first`;
}

/** Lists the existing networks that overlap the requested subnets, as in ` (mesh has 10.9.0.0/24)`. */
async function nameOverlaps(body: unknown, lookUp: LookUp): Promise<string> {
  const subnetsOf = (network: Partial<NetworkJson> | undefined) =>
    (network?.IPAM?.Config ?? []).flatMap(({ Subnet }) => Subnet || []);
  const wanted = subnetsOf(body as Partial<NetworkJson> | undefined);
  const overlaps = (a: string) =>
    wanted.some((b) => isInSubnet(withoutPrefix(a), b) || isInSubnet(withoutPrefix(b), a));
  const found = ((await lookUp<readonly NetworkJson[]>('/networks')) ?? [])
    .filter(({ Scope }) => Scope === 'swarm')
    .flatMap((one) =>
      subnetsOf(one)
        .filter(overlaps)
        .map((subnet) => `${one.Name} has ${subnet}`),
    );
  return found.length === 0 ? '' : ` (${formatNames(found)})`;
}

function explainMissingRoute(refused: Refused, read: DockerRefusal) {
  const { socket, path, status, code, isAgent } = refused;
  if (status !== 404 || !path.startsWith('/shoal/')) return undefined;
  if (code !== undefined && read.code !== 'API_NO_ROUTE') return undefined;
  const node = /^\/shoal\/v1\/nodes\/([^/]+)\//.exec(path)?.[1];
  if (node !== undefined)
    return `the version of shoal on node ${node} does not support this: run 'shoal node upgrade'`;
  return isAgent
    ? "the agent's version of shoal does not support this: run 'shoal node upgrade'"
    : `${socket} does not belong to a shoal agent: pass --socket`;
}

interface Member {
  readonly id: string;
  readonly hostname: string;
  readonly role?: string;
}

/** Workers know the nodes too. */
const listMembers = (lookUp: LookUp) => lookUp<readonly Member[]>('/shoal/v1/nodes');

function formatNames(names: readonly string[]): string {
  const shown = names.toSorted().slice(0, LISTED_NAMES_MAX);
  return [...shown, ...(names.length > shown.length ? ['…'] : [])].join(', ');
}

async function readNodeState(lookUp: LookUp): Promise<string | undefined> {
  return (await lookUp<{ Swarm?: { LocalNodeState?: string } }>('/info'))?.Swarm?.LocalNodeState;
}

async function whyNoManager(lookUp: LookUp): Promise<string> {
  const state = await readNodeState(lookUp);
  if (state === 'inactive')
    return "this node is not part of a swarm: run 'shoal swarm init' or 'shoal swarm join'";
  if (state === 'pending') return "this node is still joining its swarm: see 'shoal status'";
  const managers = ((await listMembers(lookUp)) ?? []).filter(({ role }) => role === 'manager');
  const names = formatNames(managers.map(({ hostname }) => hostname));
  return `this node is a worker, not a swarm manager: run the command on a manager${names && ` (${names})`}`;
}

/** Docker has one message for all reasons that keep a change from being committed. */
async function whyNoLeader(lookUp: LookUp): Promise<string> {
  const [status, nodes] = await Promise.all([
    lookUp<{ raft?: { readOnly?: boolean } }>('/shoal/v1/status'),
    lookUp<readonly NodeJson[]>('/nodes'),
  ]);
  if (status?.raft?.readOnly === true)
    return "this manager's disk is full, so nothing was changed: free some space in its data directory";
  const lost = (nodes ?? [])
    .filter(({ ManagerStatus }) => ManagerStatus?.Reachability === 'unreachable')
    .map(({ ID, Description }) => Description.Hostname ?? ID);
  return lost.length === 0
    ? "the swarm does not have a leader: check that more than half of the managers are running, and see 'shoal status'"
    : `the swarm does not have a leader: start or reconnect the unreachable managers (${formatNames(lost)}), or see 'shoal recover --help' if they are lost`;
}

interface Named {
  readonly Name?: string;
  readonly Spec?: { readonly Name?: string };
}

const nameIn = (object: Named | undefined) => object?.Spec?.Name ?? object?.Name;

async function listNames(kind: string, lookUp: LookUp): Promise<readonly string[]> {
  if (kind === 'task') return [];
  if (kind === 'node') return ((await listMembers(lookUp)) ?? []).map(({ hostname }) => hostname);
  return ((await lookUp<readonly Named[]>(`/${kind}s`)) ?? []).flatMap((one) => nameIn(one) ?? []);
}

/** Replaces `service 79bq…` by `service web`. An id stays if its object cannot be read. */
export async function nameObjects(text: string, lookUp: LookUp): Promise<string> {
  const found = [...text.matchAll(KIND_AND_ID)].slice(0, NAMED_IDS_MAX);
  const names = await Promise.all(
    found.map(([, kind = '', id = '']) => describe(kind, id, lookUp)),
  );
  const named = new Map(found.map(([whole], at) => [whole, names[at]]));
  return text.replace(KIND_AND_ID, (whole) => named.get(whole) ?? whole);
}

async function describe(kind: string, id: string, lookUp: LookUp): Promise<string | undefined> {
  if (kind === 'task') return describeTask(id, lookUp);
  const name =
    kind === 'node'
      ? (await listMembers(lookUp))?.find((node) => node.id === id)?.hostname
      : nameIn(await lookUp<Named>(`/${kind}s/${id}`));
  return name && `${kind} ${name}`;
}

async function describeTask(id: string, lookUp: LookUp): Promise<string | undefined> {
  const task = await lookUp<TaskJson>(`/tasks/${id}`);
  if (task === undefined) {
    // Docker calls an attached container or namespace a task too.
    const local = await lookUp<readonly { id: string; name: string }[]>('/shoal/v1/attachments');
    const name = local?.find((attachment) => attachment.id === id)?.name;
    return name && `attachment ${name}`;
  }
  const service = nameIn(await lookUp<Named>(`/services/${task.ServiceID}`));
  if (service === undefined) return undefined;
  if (task.Slot) return `task ${service}.${task.Slot}`;
  return `task ${service} on ${(await describe('node', task.NodeID ?? '', lookUp)) ?? 'its node'}`;
}
