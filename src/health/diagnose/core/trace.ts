import type { Traced, TraceObservations, Watched } from '../wire/trace.ts';

/** A node with the answers that it gave. */
export interface Witness {
  readonly id: string;
  readonly hostname: string;
  tasks?: Watched | undefined;
  sightings?: TraceObservations | undefined;
}

export interface TraceStep {
  readonly step:
    | 'client'
    | 'name'
    | 'policy'
    | 'vip'
    | 'port'
    | 'route'
    | 'gateway'
    | 'node'
    | 'task'
    | 'reply'
    | 'http';
  readonly text: string;
  /** Present on the step that failed, which is the last. */
  readonly remedy?: string;
}

type Task = Traced['tasks'][number];
type Sighting = TraceObservations[number];

const DOCTOR = "run 'shoal doctor'";
export const millis = (ms: number) => `${ms.toFixed(1)} ms`;

/** The way of one request, up to its first failure. */
export function explainTrace(
  traced: Traced,
  from: Witness,
  nodes: readonly Witness[],
): TraceStep[] {
  return untilFailure([...stepsOf(traced, from, nodes)]);
}

export function untilFailure(steps: TraceStep[]): TraceStep[] {
  const failed = steps.findIndex(({ remedy }) => remedy !== undefined);
  return failed < 0 ? steps : steps.slice(0, failed + 1);
}

function* stepsOf(traced: Traced, from: Witness, nodes: readonly Witness[]): Generator<TraceStep> {
  const { service, entry, address, port, tasks, connect, http } = traced;
  const seeTasks = `see 'shoal service ps --no-trunc ${service}'`;
  yield { step: 'client', text: `${traced.client} on ${from.hostname}` };
  if (address === undefined || connect === undefined)
    return yield { step: 'name', text: `${service} does not resolve`, remedy: seeTasks };
  if (entry !== 'published') yield { step: 'name', text: `${service} is ${address}` };
  if (traced.policy !== undefined) yield policyStep(traced.policy, connect.result === 'ok');

  const task = chosenTask(traced, [from, ...nodes]);
  if (entry !== 'dnsrr') {
    const step = entry === 'vip' ? 'vip' : 'port';
    const ready = tasks.filter(({ isReady }) => isReady).length;
    const text = `${address} port ${port}, ${ready} of ${tasks.length} tasks ready`;
    const deaf = entry === 'published' ? findWrongTarget(traced, nodes) : undefined;
    if (task !== undefined) yield { step, text: `${text}: chose ${task.name}` };
    else if (deaf !== undefined) yield { step, ...deaf, text: `${text}: ${deaf.text}` };
    else if (ready === 0) yield { step, text, remedy: seeTasks };
    else if (entry === 'vip') yield { step, text: `${text}: the choice was not seen` };
    else
      yield {
        step,
        text: `${text}: no task accepted the connection and kept it open`,
        remedy: `check that the tasks listen on port ${traced.targetPort}, see 'shoal top services', and ${DOCTOR}`,
      };
  }
  const to = nodes.find(({ id }) => id === task?.node);
  if (task !== undefined && to !== undefined) yield* deliveryOf(traced, task, from, to);

  if (connect.result === 'ok') yield { step: 'reply', text: `connected in ${millis(connect.ms)}` };
  else yield { step: 'reply', text: `no connection (${connect.result})`, remedy: DOCTOR };
  if (http !== undefined) yield httpStep(http, `see 'shoal service logs ${service}'`);
}

/** @param logs Tells the user where the server's log is. */
export function httpStep(http: NonNullable<Traced['http']>, logs: string): TraceStep {
  const text = `${http.line || 'no response'} after ${millis(http.ms)}`;
  const statusClass = /^HTTP\/\S+ (\d)/.exec(http.line)?.[1] ?? '5';
  if (statusClass < '4') return { step: 'http', text };
  if (statusClass > '4') return { step: 'http', text, remedy: logs };
  return { step: 'http', text, remedy: `the network works, so check the path, or ${logs}` };
}

export function policyStep(
  { verdict, reason, remedy = DOCTOR }: NonNullable<Traced['policy']>,
  isConnected: boolean,
): TraceStep {
  const step = { step: 'policy', text: `${verdict}: ${reason}` } as const;
  if (verdict !== 'denied') return step;
  if (!isConnected) return { ...step, remedy };
  return {
    ...step,
    text: `${step.text}, but the connection succeeded`,
    remedy:
      "the task's node is not enforcing the current policy: check with 'shoal status' that it runs the same Shoal version as the managers and is connected to one",
  };
}

/** A published port tries all its tasks and reports none, so the cause is found in the ports that they listen on. */
function findWrongTarget(
  { service, tasks, port, targetPort, isHostMode }: Traced,
  nodes: readonly Witness[],
) {
  const watched = nodes.flatMap((node) => node.tasks ?? []);
  const [first] = watched;
  if (first === undefined || watched.some(({ listening }) => listening.includes(targetPort)))
    return undefined;
  const name = tasks.find(({ taskId }) => taskId === first.taskId)?.name ?? service;
  const text = `no task listens on the target port ${targetPort}`;
  const [other] = first.listening;
  if (other === undefined)
    return {
      text,
      remedy: `let ${name} listen on all addresses, and see 'shoal service logs ${service}'`,
    };
  const added = isHostMode ? `mode=host,published=${port},target=${other}` : `${port}:${other}`;
  return {
    text: `${text}; ${name} listens on ${first.listening.join(', ')}`,
    remedy: `run 'shoal service update --publish-rm ${targetPort} --publish-add ${added} ${service}'`,
  };
}

/** A repeated SYN may go to another task: the one that accepted counts, otherwise the first. */
function chosenTask(
  { tasks, taskId, entry, address = '' }: Traced,
  nodes: readonly Witness[],
): Task | undefined {
  const seen = nodes.flatMap(({ sightings = [] }) => sightings);
  const server = (seen.find(({ kind }) => kind === 'accept') ?? seen[0])?.server;
  return (
    tasks.find((task) => task.taskId === taskId) ??
    tasks.find((task) => task.addresses.includes(server ?? (entry === 'published' ? '' : address)))
  );
}

export function describeHop(paths: Traced['paths'], from: Witness, to: Witness): string {
  const path = paths.find(({ node }) => node === to.id);
  const roundTrip = path?.rttMs === undefined ? '' : `, round trip ${millis(path.rttMs)}`;
  const end = ({ hostname }: Witness, uplink: string | undefined) =>
    uplink === undefined ? hostname : `${hostname} (uplink ${uplink})`;
  return to === from
    ? `stays on ${to.hostname}`
    : `${end(from, path?.uplink)} to ${end(to, path?.peerUplink)}, path ${path?.state ?? 'unknown'}${roundTrip}`;
}

function* deliveryOf(traced: Traced, task: Task, from: Witness, to: Witness): Generator<TraceStep> {
  const { targetPort, connect, paths } = traced;
  const saw = (node: Witness, at: Sighting['at'], kind: Sighting['kind']) =>
    node.sightings?.some(
      (one) => one.at === at && one.kind === kind && task.addresses.includes(one.server),
    );
  const isConnected = connect?.result === 'ok';
  const hop = describeHop(paths, from, to);
  if (!isConnected && saw(to, 'task', 'request') === false) {
    const where = saw(to, 'underlay', 'request')
      ? `reached ${to.hostname}, but not the task`
      : `did not reach ${saw(from, 'underlay', 'request') ? to.hostname : 'the task'}`;
    yield { step: 'node', text: `${hop}: the request ${where}`, remedy: DOCTOR };
  }
  yield { step: 'node', text: hop };

  const name = `${task.name} (${task.addresses[0]})`;
  if (isConnected || saw(to, 'task', 'accept')) {
    yield { step: 'task', text: `${name} accepted on port ${targetPort}` };
  } else if (connect?.result === 'ECONNREFUSED' || saw(to, 'task', 'reset')) {
    const listening = to.tasks?.find(({ taskId }) => taskId === task.taskId)?.listening ?? [];
    const others = listening.length > 0 ? `; it listens on ${listening.join(', ')}` : '';
    yield {
      step: 'task',
      text: `${name} refused port ${targetPort}${others}`,
      remedy: 'use a port that it listens on, or let it listen on all addresses',
    };
  } else if (to.sightings !== undefined) {
    yield {
      step: 'task',
      text: `${name} received the request and did not answer`,
      remedy: 'check whether it is overloaded, or has firewall rules of its own',
    };
  }
  if (isConnected || to.sightings === undefined) return;
  const where = saw(from, 'underlay', 'accept')
    ? `reached ${from.hostname}, but not the client`
    : `was lost between ${to.hostname} and ${from.hostname}`;
  yield { step: 'reply', text: `the answer ${where}`, remedy: DOCTOR };
}
