/** Sends the request of `shoal trace` as a client would. */
import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import dns from 'dns-packet';
import type { SwarmParts, SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { defer } from '../../../base/defer.ts';
import { withoutPrefix } from '../../../base/ip-address.ts';
import {
  inNetnsOrHere,
  netnsPathOfPid,
  openTcpSocketWithSequence,
  openUdpInNetns,
} from '../../../dataplane/io/index.ts';
import { NAME_SERVER_ADDRESS } from '../../../dataplane/names/index.ts';
import { portKeyOf } from '../../../model/floating-addresses.ts';
import { readLabel } from '../../../model/labels.ts';
import {
  type CheckedSwarm,
  findNamed,
  formatIdentity,
  identifyEndpoint,
  type NamedIdentity,
  type Ruling,
  ruleOn,
} from '../../../model/policy/index.ts';
import { type ServiceEntry, slotName, type TaskObject } from '../../../model/service-model.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';
import type { NetworkObject } from '../../../model/swarm-model.ts';
import type { Traced, TraceRequest } from '../index.ts';
import { CONNECT_MS_MAX, connectFrom } from './connect.ts';
import {
  endpointName,
  endpointsOn,
  localEndpoints,
  requireNetwork,
  requireService,
} from './endpoints.ts';
import { checkedSwarmOf } from './policy-check.ts';

const RESPONSE_MS_MAX = 5000;
const LINE_CHARACTERS_MAX = 200;
const FLOWS_MAX = 10_000;
const FLOW_POLL_MS = 100;
const HTTP_PORT = 80;
const TEMPORARY = { kind: 'attachment', name: 'shoal-trace' } as const;

interface Client {
  readonly name: string;
  readonly netns: string | undefined;
  readonly network: NetworkObject;
  readonly identity: NamedIdentity;
  close?(): Promise<unknown>;
}

export async function sendTraceRequest(swarm: SwarmParts, request: TraceRequest): Promise<Traced> {
  const service = requireService(swarm, request.service);
  const wanted = request.network === undefined ? undefined : requireNetwork(swarm, request.network);
  const networks = swarm.assignments.networks.filter(({ id }) =>
    service.networks.some(({ target }) => target === id),
  );
  if (wanted !== undefined && !networks.includes(wanted))
    throw invalidRequest(
      `service ${service.name} is not on network ${wanted.spec.name}: omit --network`,
    );
  if (request.isPublished || networks.length === 0) return throughPort(swarm, service, request);
  const client = await openClient(swarm, service, request, wanted ? [wanted] : networks);
  try {
    return await throughName(swarm, service, request, client);
  } finally {
    await client.close?.();
  }
}

function viewOf(swarm: SwarmView<'granted' | 'paths'>, { id, name }: ServiceEntry, networkId = '') {
  const tasks = endpointsOn(swarm, networkId).flatMap(({ service, ...endpoint }) =>
    service?.id === id ? { ...endpoint, taskId: service.taskId } : [],
  );
  return { service: name, tasks, paths: [...swarm.paths.list()] };
}

function choosePort({ ports }: ServiceEntry, request: TraceRequest): number {
  const declared = ports.find(({ protocol }) => protocol === 'tcp')?.targetPort;
  return request.port ?? declared ?? request.listeningPort ?? HTTP_PORT;
}

/** Returns `undefined` if no policy applies. */
function findRuling(
  swarm: CheckedSwarm,
  { name }: ServiceEntry,
  port: number,
  { network: { spec }, identity: source }: Client,
): Ruling | undefined {
  const ruling = ruleOn(swarm, spec, {
    source,
    destination: { kind: 'service', name },
    ports: { protocol: 'tcp', from: port, to: port },
  });
  return ruling.verdict === 'allowed' && ruling.rule === undefined ? undefined : ruling;
}

async function throughName(
  swarm: SwarmView<'granted' | 'paths'>,
  service: ServiceEntry,
  request: TraceRequest,
  client: Client,
): Promise<Traced> {
  const { name, netns, network } = client;
  const port = choosePort(service, request);
  // The query includes the network's name, because client and service may share several networks.
  const query = `${service.name}.${network.spec.name}`;
  const address = (await resolve(netns, query, 'A')) ?? (await resolve(netns, query, 'AAAA'));
  const traced = {
    ...viewOf(swarm, service, network.id),
    client: `${name} in network ${network.spec.name}`,
    entry: service.endpointMode,
    address,
    port,
    targetPort: port,
    policy: findRuling(checkedSwarmOf(swarm.assignments), service, port, client),
  };
  if (address === undefined) return traced;
  return { ...traced, ...(await exchange(netns, address, port, request)) };
}

async function throughPort(
  swarm: SwarmParts,
  service: ServiceEntry,
  request: TraceRequest,
): Promise<Traced> {
  const local = swarm.assignments.tasks.filter(
    ({ id, serviceId }) =>
      serviceId === service.id && swarm.tasks?.worker.status(id)?.state === 'running',
  );
  const ofHost = local.flatMap(({ id }) => swarm.tasks?.worker.status(id)?.ports ?? []);
  const published = [...service.ports, ...ofHost].find(
    ({ protocol, publishedPort }) =>
      protocol === 'tcp' && publishedPort === (request.port ?? publishedPort),
  );
  if (published === undefined) {
    const which = request.port === undefined ? '' : ` ${request.port}`;
    throw invalidRequest(
      `service ${service.name} publishes no TCP port${which} on this node: see 'shoal service ls', and for a port ${service.sitePorts ? 'of a site' : 'in host mode'} choose a node of 'shoal service ps ${service.name}' with --from`,
    );
  }
  const { publishedPort: port, targetPort } = published;
  const isHostMode = !service.ports.includes(published);
  const floating = isHostMode ? undefined : readLabel('shoal.address', service.labels);
  const key = portKeyOf('tcp', port, floating);
  const before = await statsOf(swarm, key);
  const bound = floating ? findHeld(swarm, floating) : (before?.openAt[0] ?? '::');
  const address = bound === '::' || bound === '0.0.0.0' ? '127.0.0.1' : bound;
  const ingress = swarm.assignments.networks.find(({ spec }) => spec.ingress);
  // The proxy accepts before it has reached a task, and tries others if one fails.
  const findTask = async (socket: Socket) => {
    // A task on the host's own network listens on the port itself.
    if (isHostMode && before === undefined) return local[0]?.id;
    const endMs = performance.now() + CONNECT_MS_MAX;
    while (performance.now() < endMs && !socket.destroyed) {
      await delay(FLOW_POLL_MS);
      const { flows } = await swarm.ingress.flows(service.id, FLOWS_MAX);
      const taskId = flows.find(({ clientPort }) => clientPort === socket.localPort)?.taskId;
      const connects = (stats: typeof before) =>
        stats?.tasks.find((task) => task.taskId === taskId)?.connects ?? 0;
      if (connects(await statsOf(swarm, key)) > connects(before)) return taskId;
    }
    return undefined;
  };
  return {
    ...viewOf(swarm, service, ingress?.id),
    ...(isHostMode && { isHostMode, tasks: local.map(describeLocalTask) }),
    client: 'the host',
    entry: 'published',
    address,
    port,
    targetPort,
    ...(await exchange(undefined, address, port, request, findTask)),
  };
}

/** A port in host mode leads to a task of its own node, which need not be on any network. */
const describeLocalTask = (task: TaskObject) => ({
  taskId: task.id,
  name: slotName(task),
  node: task.nodeId ?? '',
  addresses: [withoutPrefix(task.networks[0]?.addresses[0] ?? '127.0.0.1')],
  isReady: true,
});

async function statsOf({ data, ingress }: SwarmView<'data' | 'ingress'>, key: string) {
  await data.refresh();
  return ingress.stats().ports.find((port) => port.key === key);
}

/** A connection to an address that another node holds would enter there. */
function findHeld({ data }: SwarmView<'data'>, addresses: readonly string[]): string {
  const held = data.facts.addresses.find(
    ({ address, state }) => state === 'holder' && addresses.includes(address),
  );
  if (held !== undefined) return held.address;
  throw invalidRequest(
    `this node does not hold ${addresses[0]}, a floating address that one node serves at a time: find that node with 'shoal address ls', and pass it to --from`,
  );
}

/** Prefers an endpoint that the policy allows, and then one that is no task of the service. Without any it makes one. */
async function openClient(
  swarm: SwarmView<'attach' | 'attachments'>,
  service: ServiceEntry,
  request: TraceRequest,
  networks: readonly NetworkObject[],
): Promise<Client> {
  const checked = checkedSwarmOf(swarm.assignments);
  const wanted = request.as === undefined ? undefined : findNamed(checked, request.as);
  if (typeof wanted === 'string') throw invalidRequest(wanted);
  const port = choosePort(service, request);
  const existing = localEndpoints(swarm).flatMap((endpoint) => {
    const { saved, assigned, netns } = endpoint;
    // The agent cannot open a socket inside a virtual machine.
    if (saved.target.kind === 'tap') return [];
    const network = networks.find(({ id }) => id === saved.networkId);
    const identity = identifyEndpoint({ ...saved, service: assigned?.service }, false);
    if (network === undefined || assigned?.purpose === 'gateway') return [];
    if (identity.kind !== 'service' && identity.kind !== 'attachment') return [];
    if (wanted && formatIdentity(wanted) !== formatIdentity(identity)) return [];
    const client = { name: endpointName(endpoint), netns, network, identity };
    const isDenied = findRuling(checked, service, port, client)?.verdict === 'denied';
    return { ...client, rank: 2 * Number(isDenied) + Number(assigned?.service?.id === service.id) };
  });
  const [client] = existing.sort((a, b) => a.rank - b.rank);
  if (client !== undefined) return client;
  const joined = wanted?.kind === 'service' ? checked.services.get(wanted.name) : undefined;
  if (joined !== undefined && !networks.some(({ spec }) => joined.networks.includes(spec)))
    throw invalidRequest(
      request.network === undefined
        ? `${joined.name} and ${service.name} share no network: add one with 'shoal service update --network-add'`
        : `service ${joined.name} is not on network ${networks[0]?.spec.name}: omit --network`,
    );
  if (wanted !== undefined)
    throw invalidRequest(
      `${wanted.name} has no endpoint on this node in a network of ${service.name}: choose its node with --from; 'shoal service ps ${wanted.name}' shows it`,
    );
  const network = networks.find(({ spec }) => spec.attachable);
  if (network !== undefined) return temporaryClient(swarm, network);
  throw invalidRequest(
    `no task on this node shares a network with ${service.name}, and its networks are not attachable: choose another node with --from, or pass --published`,
  );
}

async function temporaryClient(
  swarm: SwarmView<'attach' | 'attachments'>,
  network: NetworkObject,
): Promise<Client> {
  // The holder of the namespace ends with its standard input, so also when the agent is killed.
  const holder = spawn('unshare', ['--net', 'sh', '-c', 'echo; read line'], {
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  try {
    await once(holder, 'spawn');
    await once(holder.stdout, 'readable');
    const { pid = 0 } = holder;
    const { id } = await swarm.attach({
      network: network.id,
      target: { kind: 'pid', pid },
      name: TEMPORARY.name,
      aliases: [],
    });
    const close = () => swarm.attachments.detach({ id }).finally(() => holder.kill());
    const netns = netnsPathOfPid(pid);
    return { name: 'a temporary endpoint', netns, network, identity: TEMPORARY, close };
  } catch (error) {
    holder.kill();
    throw error;
  }
}

async function resolve(
  netns: string | undefined,
  name: string,
  type: 'A' | 'AAAA',
): Promise<string | undefined> {
  const socket = createSocket('udp4').bind({ fd: openUdpInNetns(netns, '127.0.0.1', 0) });
  try {
    const query = dns.encode({ type: 'query', questions: [{ name, type }] });
    socket.send(query, 53, NAME_SERVER_ADDRESS);
    const [reply] = await once(socket, 'message', { signal: AbortSignal.timeout(RESPONSE_MS_MAX) });
    const { answers = [] } = dns.decode(reply);
    return answers.flatMap((answer) => (answer.type === type ? answer.data : []))[0];
  } catch {
    return undefined;
  } finally {
    socket.close();
  }
}

export async function exchange(
  netns: string | undefined,
  host: string,
  port: number,
  { sequence, httpPath, service }: Pick<TraceRequest, 'sequence' | 'httpPath' | 'service'>,
  findTask?: (socket: Socket) => Promise<string | undefined>,
): Promise<Pick<Traced, 'connect' | 'http' | 'taskId'>> {
  const fd = inNetnsOrHere(netns, () => openTcpSocketWithSequence(host, sequence));
  const { socket, ...connect } = await connectFrom(fd, { host, port });
  using _socket = defer(() => socket.destroy());
  if (connect.result !== 'ok') return { connect };
  const taskId = await findTask?.(socket);
  if (httpPath === undefined) return { connect, taskId };
  const startMs = performance.now();
  socket.write(
    `GET ${httpPath} HTTP/1.1\r\nHost: ${service}\r\nUser-Agent: shoal-trace\r\nConnection: close\r\n\r\n`,
  );
  const line = await firstLine(socket);
  return { connect, taskId, http: { line, ms: performance.now() - startMs } };
}

async function firstLine(socket: Socket): Promise<string> {
  const timer = setTimeout(() => socket.destroy(), RESPONSE_MS_MAX);
  let text = '';
  try {
    for await (const chunk of socket) {
      text += chunk;
      if (text.includes('\n') || text.length >= LINE_CHARACTERS_MAX) break;
    }
  } catch {
    // Reset or timed out: the text so far is the response.
  }
  clearTimeout(timer);
  return text.slice(0, LINE_CHARACTERS_MAX).replace(/\r?\n.*/s, '');
}
