/** Declares the problems that outcomes show. An earlier problem that knows the cause replaces the remedy. */

import type { FailedOutcome } from '../../../model/outcomes.ts';
import type { Condition, DetectedProblem } from '../../../model/problem-codes.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { namePort } from '../../../model/sites.ts';
import type { StaleAddress } from '../wire/node-report.ts';
import { causesOfFlows } from './conditions.ts';
import type { NodeFacts, ServiceFacts } from './facts.ts';
import { conditionsOf, type RuleContext } from './rule.ts';
import {
  adviseOnHang,
  adviseOnLastUpdate,
  adviseOnLostNetwork,
  adviseOnRestart,
  joinAdvice,
  readLogs,
  symptomOf,
} from './service-advice.ts';
import type { Streak } from './streak.ts';
import { listNodes, shellName } from './words.ts';

type Failing = { context: RuleContext; streak: Streak; nodes: readonly NodeFacts[] };
type OfService = Failing & { service: ServiceFacts };
type OfPort = OfService & { key: string; port: number };

const REASONS: Readonly<Record<FailedOutcome, string>> = {
  unreachable: 'reached no task',
  no_task: 'found no ready task',
  denied: 'were denied',
  limited: 'exceeded a limit',
  blocked: "did not pass the host's firewall",
  silent: 'got no response',
  closed: 'were closed without a response',
  reset: 'were reset without a response',
  error: 'were answered with 5xx',
  rejected: 'were answered with 4xx, for pages that used to work',
  looping: 'were redirected in a loop',
};

const countFailures = ({ streak }: Failing, reason = REASONS[streak.outcome]) => [
  `${streak.failures} of the last ${streak.attempts} attempts ${reason}`,
];

/** @param target The arguments with which `shoal trace` follows such a connection, if it can. */
function advise(f: OfService, target?: string): string {
  const { streak, service, nodes } = f;
  const { name, desired, stored } = service;
  const change = (labels: string) =>
    `compare ${labels} in 'shoal service inspect ${name}' with what the clients need, and correct that with --label-add`;
  if (streak.outcome === 'blocked')
    return `allow the port in the firewall of ${listNodes(nodes)}; if it was closed on purpose, this ends within an hour, or when its clients stop`;
  if (streak.outcome === 'denied') return change('the label shoal.allow-from');
  if (streak.outcome === 'limited')
    return change('the labels shoal.rate and shoal.connections-max');
  if (streak.outcome === 'no_task')
    return stored?.spec.mode.kind === 'replicated' && desired === 0
      ? `it is scaled to 0: run 'shoal service scale ${name}=1', or stop its clients`
      : `run 'shoal service ps --no-trunc ${name}'`;
  if (streak.outcome === 'unreachable' && target !== undefined)
    return `run 'shoal trace ${target}' on ${nodes[0]?.name}: it shows where a connection fails`;
  return joinAdvice(
    streak.outcome === 'looping'
      ? 'it redirects in a loop: check its base URL, and that it takes the scheme from X-Forwarded-Proto'
      : readLogs(service),
    adviseOnLastUpdate(f),
    // A program that responds with errors is alive, and a new task would meet the same cause.
    streak.outcome === 'silent' && adviseOnHang(f),
  );
}

const listCauses = ({ context, nodes, service }: OfService) =>
  nodes.flatMap(({ id }) => causesOfFlows(context, id, service));

/** Says whether a service's failing clients may be a symptom of its dependencies, or a cause for its dependents. */
function relate(
  service: ServiceFacts,
  streak: Streak | undefined,
): Pick<DetectedProblem, 'explains' | 'symptom'> {
  const is = (...outcomes: FailedOutcome[]) => outcomes.some((one) => one === streak?.outcome);
  const isOfProgram = is('silent', 'closed', 'reset', 'error');
  const explains: Condition[] = [`clients ${service.id}`];
  if (isOfProgram || is('unreachable', 'no_task')) explains.push(`responses ${service.id}`);
  return { explains, symptom: isOfProgram ? symptomOf(service) : undefined };
}

const isOnBackup = ({ uplinks = [] }: NodeFacts) => uplinks.findIndex((one) => one.isActive) > 0;

export const createOutcomeProblem = defineProblems({
  port_failing: (
    f: OfPort & { mismatch: { targetPort: number; where: string; remedy: string } | undefined },
  ) => ({
    object: { kind: 'port', name: namePort(f.key, f.service) },
    text: `connections to ${f.key} of ${f.service.name} fail on ${listNodes(f.nodes)}${f.mismatch ? `: it leads to port ${f.mismatch.targetPort}, and the tasks listen ${f.mismatch.where}` : ''}`,
    evidence: countFailures(f),
    remedy:
      f.mismatch?.remedy ??
      advise(f, f.key.startsWith('udp') ? undefined : `${f.service.name}:${f.port} --published`),
    causes: listCauses(f),
    ...relate(f.service, f.mismatch ? undefined : f.streak),
  }),
  'service_failing/vip': (f: OfService & { protocol: string; port: number }) => ({
    text: `most clients of ${f.service.name}:${f.port}/${f.protocol} on ${listNodes(f.nodes)} fail`,
    evidence: countFailures(f),
    remedy: advise(f, f.protocol === 'tcp' ? `${f.service.name}:${f.port}` : undefined),
    causes: [...listCauses(f), `clients ${f.service.id}`],
    ...relate(f.service, f.streak),
  }),
  'service_failing/name': (f: OfService) => ({
    text: `most requests to the host names of ${f.service.name} fail on ${listNodes(f.nodes)}`,
    evidence: countFailures(f),
    // The service itself has answered with 429.
    remedy: advise(
      f.streak.outcome === 'limited' ? { ...f, streak: { ...f.streak, outcome: 'error' } } : f,
    ),
    causes: [...listCauses(f), `clients ${f.service.id}`],
    ...relate(f.service, f.streak),
  }),
  names_failing: (f: Failing & { servers: string | undefined }) => ({
    text: `tasks on ${listNodes(f.nodes)} cannot resolve most outside names`,
    evidence: countFailures(f, `got no usable response from ${f.servers ?? 'the name servers'}`),
    remedy: `check the name servers in /etc/resolv.conf of ${listNodes(f.nodes)}, or those of the service's --dns, and the route to them${f.nodes.some(isOnBackup) ? '; only services with the label shoal.egress=failover ask through the backup uplink' : ''}`,
    causes: conditionsOf('node', f.nodes),
  }),
  'names_failing/service': (f: OfService & { name: string; target: ServiceFacts | undefined }) => ({
    text: `tasks of ${f.service.name} on ${listNodes(f.nodes)} cannot resolve the name ${f.name}`,
    evidence: countFailures(f, 'got no address'),
    remedy:
      f.target === undefined
        ? `restore the service or alias ${f.name}, or correct the name that ${f.service.name} asks for`
        : f.streak.outcome === 'no_task'
          ? advise({ ...f, service: f.target })
          : (adviseOnLostNetwork(f, f.target) ??
            `compare the networks in 'shoal service inspect ${f.service.name} ${f.target.name}', and give both a common one with --network-add${f.name === f.target.name ? '' : `; ${f.target.name} needs its alias there: --network-add name=NETWORK,alias=${f.name}`}`),
    causes: [
      ...(f.target ? ([`service ${f.target.id}`, `clients ${f.target.id}`] as const) : []),
      // A client that crashes or fails its checks because of the name is the symptom, and not the cause.
      ...listCauses(f).filter((cause) => cause !== `service ${f.service.id}`),
    ],
    explains: [`calls ${f.service.id}`],
  }),
  'names_failing/stale'(
    f: Omit<OfService, 'streak'> & {
      stale: StaleAddress;
      target: ServiceFacts | undefined;
      isBack: boolean;
    },
  ) {
    const { server, address } = f.stale;
    const restore = f.target && adviseOnLostNetwork(f, f.target);
    return {
      text: `tasks of ${f.service.name} on ${listNodes(f.nodes)} still send to ${address}, a former address of ${server}`,
      remedy: f.isBack
        ? `${f.service.name} must resolve the name again: ${adviseOnRestart(f)}`
        : `${restore ?? `bring ${server} back to their common network`}; restart ${f.service.name} only after that, because it may not start without the name`,
      causes: [`calls ${f.service.id}`],
      explains: [`calls ${f.service.id}`],
    };
  },
  egress_failing: (f: Failing) => ({
    text: `most outbound connections from tasks on ${listNodes(f.nodes)} fail`,
    evidence: countFailures(f, f.streak.outcome === 'denied' ? undefined : 'were not accepted'),
    remedy: `run 'shoal doctor --nodes ${f.nodes.slice(0, 1).map(shellName)}' on a manager: it tests outbound connectivity; if that works, check the router and the destination`,
    causes: conditionsOf(f.streak.outcome === 'denied' ? 'egress' : 'node', f.nodes),
  }),
  'egress_failing/left': (f: Failing) => ({
    text: `most outbound connections from tasks without failover on ${listNodes(f.nodes)} fail`,
    evidence: countFailures(f, 'were not accepted'),
    remedy: `repair the uplink of the host's default route, or let a service use the backup: 'shoal service update --label-add shoal.egress=failover SERVICE'`,
    causes: conditionsOf('node', f.nodes),
  }),
});
