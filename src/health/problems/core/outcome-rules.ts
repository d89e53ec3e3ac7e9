/** The general rule: what mostly fails is a failure, whatever its cause. These rules say which outcomes count. */
import { groupBy } from '../../../base/collections.ts';
import { portKeyOf } from '../../../model/floating-addresses.ts';
import {
  type FailedOutcome,
  type FlowKind,
  packPort,
  unpackPort,
  WITHOUT_FAILOVER,
} from '../../../model/outcomes.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import type { ReportedOutcomes } from '../wire/node-report.ts';
import { indexByDnsName } from './dependencies.ts';
import type { NodeFacts, ServiceFacts } from './facts.ts';
import { createOutcomeProblem } from './outcome-texts.ts';
import { groupNonListeningTasks, keyOfPort } from './port-rules.ts';
import { type Rule, type RuleContext, type Rules, sinceAge } from './rule.ts';
import { explainMismatch } from './rule-texts.ts';
import { staleAddresses } from './stale-addresses.ts';
import { FAILURES_MIN, findStreak, isLasting, joinStreaks, type Streak } from './streak.ts';

/** Clients may fail this long while a new service starts, which it does until a task has run for `ranMs`. */
const START = { ms: 45_000, ranMs: 20_000 };
/** More ports of a VIP that have never accepted a client are those of a scan. */
const TRIED_PORTS_MAX = 2;
/** A label that has admitted no client counts as a mistake for this long after an update. */
export const UNPROVEN_MS = 3_600_000;

/** A `verdict` takes the place of slices for the proxy's stalled requests, which the node has evaluated. */
type Entry = ReportedOutcomes & { readonly node: NodeFacts; readonly verdict?: Streak };
type Found = { readonly node: NodeFacts; readonly streak: Streak };
type Entries = readonly [Entry, ...Entry[]];

function listEntries({ nodes, services }: RuleContext): Entry[] {
  return nodes.flatMap((node) => {
    const { outcomes = [], requests = [] } = node.report ?? {};
    const own = outcomes.map((one) => ({ ...one, node }));
    const stalls = requests
      .filter(({ stalled }) => stalled >= FAILURES_MIN)
      .map(
        ({ service, stalled: failures }): Entry => ({
          node,
          way: 'name',
          subject: services.find(({ name }) => name === service)?.id ?? '',
          port: 0,
          seen: [],
          slices: [],
          verdict: {
            outcome: 'silent',
            failures,
            attempts: failures,
            firstAgeMs: 0,
            lastAgeMs: -Infinity,
            lead: Infinity,
          },
        }),
      );
    return [...own, ...stalls];
  });
}

const hasSeen = (entries: readonly Entry[], outcome: string) =>
  entries.some(({ seen }) => seen.includes(outcome));

const groupByPort = (entries: readonly Entry[], way: FlowKind) => [
  ...groupBy(
    entries.filter((entry) => entry.way === way),
    ({ port }) => port,
  ).values(),
];

/** Each node is evaluated alone, because the clients of one node may fail while those of the others are served. */
const findStreaks = (entries: readonly Entry[], excused?: readonly FailedOutcome[]): Found[] =>
  entries.flatMap(({ node, slices, verdict }) => {
    const streak = verdict ?? findStreak(slices, excused);
    return streak ? { node, streak } : [];
  });

/** A streak that has not lasted is listed only as the evidence of a cause. */
function conclude(
  context: RuleContext,
  found: readonly Found[],
  word: (failing: { context: RuleContext; streak: Streak; nodes: NodeFacts[] }) => DetectedProblem,
  spanMsMin?: number,
): DetectedProblem | undefined {
  const [first] = found;
  if (first === undefined) return undefined;
  const streak = joinStreaks(found.map((one) => one.streak));
  const nodes = found.map(({ node }) => node);
  return {
    nodes,
    since: sinceAge(context, first.node, { ageMs: streak.firstAgeMs, isFirstSeen: true }),
    durationMsMin: isLasting(streak, spanMsMin) ? 0 : Infinity,
    ...word({ context, streak, nodes }),
  };
}

/** Evaluates one way to a service. @param all The service's entries of all ways and nodes. */
function evaluateFlowKind(
  context: RuleContext,
  service: ServiceFacts,
  all: readonly Entry[],
  entries: Entries,
  word: Parameters<typeof conclude>[2],
  excused: FailedOutcome[] = [],
): DetectedProblem | undefined {
  const { atMs } = context;
  if (entries.every(({ slices, verdict }) => slices.length === 0 && !verdict)) return undefined;
  const target = findTargetPort(service, entries[0]);
  const ofTarget = all.filter((entry) => findTargetPort(service, entry) === target);
  // A receiver such as syslog never answers.
  if (entries[0].way !== 'name' && !hasSeen(ofTarget, 'answered')) excused.push('silent', 'closed');
  // A denial is the label at work if it admits others, or has long guarded a port that only strangers try.
  const isUnproven = atMs - (service.stored?.updatedAtMs ?? 0) < UNPROVEN_MS;
  const isCutOff = !hasSeen(entries, 'admitted') && (isUnproven || hasSeen(entries, 'connected'));
  // A worker does not know whom the other nodes admit.
  if (!isCutOff || service.stored === undefined) excused.push('denied');
  const startsMs = service.tasks.flatMap(({ runningAtMs }) => runningAtMs ?? []);
  const changedMs = startsMs.reduce((a, b) => Math.max(a, b), service.stored?.updatedAtMs ?? 0);
  // Failures before the last change say nothing about the service as it is now.
  const found = findStreaks(entries, excused).filter(
    ({ node, streak }) =>
      (node.reportAtMs ?? atMs) - streak.lastAgeMs >= changedMs || changedMs > atMs,
  );
  const direct = all.filter(({ way }) => way !== 'name');
  const isStarting =
    !hasSeen(direct, 'connected') &&
    service.desired > 0 &&
    startsMs.every((ms) => atMs - ms < START.ranMs);
  const problem = conclude(context, found, word, isStarting ? START.ms : undefined);
  return problem && { object: { kind: 'service', name: service.name }, ...problem };
}

const findPublished = ({ ports }: ServiceFacts, port: number) =>
  ports.find(({ protocol, publishedPort }) => packPort(protocol, publishedPort) === port);

function findTargetPort(service: ServiceFacts, { way, port }: Entry): number {
  const published = way === 'port' ? findPublished(service, port) : undefined;
  return published ? packPort(published.protocol, published.targetPort) : port;
}

/** Makes a rule that gets each service with its entries of all ways and nodes. */
const outcomeRule =
  (
    check: (context: RuleContext, service: ServiceFacts, all: readonly Entry[]) => ReturnType<Rule>,
  ): Rule =>
  (context) => {
    const bySubject = groupBy(listEntries(context), ({ subject }) => subject);
    return context.services.flatMap((service) =>
      check(context, service, bySubject.get(service.id) ?? []),
    );
  };

const failingPorts = outcomeRule((context, service, all) =>
  groupByPort(all, 'port').map((entries) =>
    evaluateFlowKind(context, service, all, entries, (failing) => {
      const { protocol, port } = unpackPort(entries[0].port);
      const published = findPublished(service, entries[0].port);
      const key = published ? keyOfPort(service, published) : portKeyOf(protocol, port);
      const task = groupNonListeningTasks(context).get(service.name)?.[0].task;
      const mismatch =
        published && task && protocol === 'tcp' && published.publishMode === 'ingress'
          ? { ...published, ...explainMismatch({ name: service.name, port: published, task }) }
          : undefined;
      return createOutcomeProblem('port_failing', { ...failing, service, key, port, mismatch });
    }),
  ),
);

const failingServices = outcomeRule((context, service, all) => {
  const ports = groupByPort(all, 'vip');
  const open = new Set(
    all.flatMap((one) => (hasSeen([one], 'connected') ? findTargetPort(service, one) : [])),
  );
  // Ports that have never accepted a client count only if they are all that the service's clients ask for.
  const used = ports.filter(([{ port }]) => open.has(port));
  const evaluated = used.length > 0 || ports.length > TRIED_PORTS_MAX ? used : ports;
  return [...groupByPort(all, 'name'), ...evaluated].map((entries) => {
    const [{ way, port }] = entries;
    return evaluateFlowKind(context, service, all, entries, (failing) =>
      way === 'name'
        ? createOutcomeProblem('service_failing/name', { ...failing, service })
        : createOutcomeProblem('service_failing/vip', { ...failing, service, ...unpackPort(port) }),
    );
  });
});

const failingNames: Rule = (context) => {
  const entries = listEntries(context).filter(({ way }) => way === 'resolver' || way === 'lookup');
  return Array.from(
    groupBy(entries, ({ subject }) => subject),
    ([subject, same]) => {
      if (same[0].way === 'lookup') return evaluateLookup(context, same);
      const servers = context.isPublic ? undefined : subject;
      return conclude(context, findStreaks(same), (failing) =>
        createOutcomeProblem('names_failing', { ...failing, servers }),
      );
    },
  );
};

/** Evaluates one name for which the tasks of a service ask. The problem is that of the asking service. */
function evaluateLookup(context: RuleContext, entries: Entries): DetectedProblem | undefined {
  const { services, atMs } = context;
  const [id, name = ''] = entries[0].subject.split(' ');
  const service = services.find((one) => one.id === id);
  if (service === undefined) return undefined;
  const target = indexByDnsName(services)(service, name);
  // Tasks may look for their own peers, and may wait for a service that starts.
  if (target === service || atMs - (target?.stored?.createdAtMs ?? 0) < START.ms) return undefined;
  const word: Parameters<typeof conclude>[2] = (failing) =>
    createOutcomeProblem('names_failing/service', { ...failing, service, name, target });
  return evaluateFlowKind(context, service, entries, entries, word, target ? [] : ['denied']);
}

const failingEgress: Rule = (context) => {
  const entries = listEntries(context).filter(({ way }) => way === 'outside');
  const general = findStreaks(entries.filter(({ subject }) => subject !== WITHOUT_FAILOVER));
  // The label is no remedy on a node whose backup fails too.
  const left = findStreaks(entries.filter(({ subject }) => subject === WITHOUT_FAILOVER)).filter(
    ({ node }) => !general.some((one) => one.node === node),
  );
  return [
    conclude(context, general, (failing) => createOutcomeProblem('egress_failing', failing)),
    conclude(context, left, (failing) => createOutcomeProblem('egress_failing/left', failing)),
  ];
};

export const OUTCOME_RULES: Rules = {
  port_failing: failingPorts,
  service_failing: failingServices,
  names_failing: (context) => [...failingNames(context), ...staleAddresses(context)],
  egress_failing: failingEgress,
};
