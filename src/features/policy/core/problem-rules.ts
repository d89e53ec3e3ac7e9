/** These rules find flows that network policy refuses or would refuse, and labels of policy without effect. */
import { groupBy } from '../../../base/collections.ts';
import type { NodeFacts, ServiceFacts } from '../../../health/problems/core/facts.ts';
import { UNPROVEN_MS } from '../../../health/problems/core/outcome-rules.ts';
import {
  conditionsOf,
  earliest,
  type Rule,
  type RuleContext,
  type Rules,
  SWARM,
  sinceAge,
} from '../../../health/problems/core/rule.ts';
import {
  counted,
  formatSpan,
  isPlainWord,
  listWords,
} from '../../../health/problems/core/words.ts';
import type { RefusedFlow } from '../../../health/problems/wire/node-report.ts';
import { readLabel } from '../../../model/labels.ts';
import { type DetectedProblem, PROBLEMS } from '../../../model/problem-codes.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import type { PolicyFlaw } from './flaws.ts';

declare module '../../../health/problems/core/facts.ts' {
  interface Facts {
    /** Only a manager looks for labels of policy that have no effect. */
    readonly policyFlaws?: readonly PolicyFlaw[];
  }
}

/** The services of a stack are created one after the other. */
const DEPLOYMENT_MS = 30_000;
/** A client that was admitted within this time is still one of the service's clients. */
const CLIENT_MS = 600_000;

type Refused = { service: string | undefined; flows: RefusedFlow[]; isPublic: boolean };
/** `egressNodes` deny outbound flows. `callers` are the services among the clients that are `cutOff`. */
type Harm = {
  egressNodes: NodeFacts[];
  cutOff: string[];
  callers: ServiceFacts[];
  clientCount: number;
};

function describeFlows({ service, flows, isPublic }: Refused, verdict: RefusedFlow['verdict']) {
  const peers = flows.flatMap((flow) => (flow.isOutside ? [] : flow.peer));
  const directions = [
    ...(peers.length > 0 ? [`from ${listWords(peers)}`] : []),
    ...(flows.some(({ isOutside }) => isOutside) ? ['to the outside'] : []),
  ].join(' and ');
  const subject = service === undefined ? 'the default policy' : `the policy of ${service}`;
  const filter = service !== undefined && isPlainWord(service) ? ` --service ${service}` : '';
  const labels = new Set(flows.map(({ isOutside }) => `shoal.${isOutside ? 'reach' : 'accept'}`));
  // The address that a task has tried to reach may be part of its configuration.
  const shown = flows.filter(({ isOutside }) => !(isOutside && isPublic));
  return {
    text: `${subject} ${verdict === 'denied' ? 'denies' : 'would deny'} flows ${directions}`,
    evidence: Array.from(
      groupBy(shown, ({ text }) => text),
      ([text, same]) => {
        const count = same.reduce((sum, flow) => sum + flow.count, 0);
        const lastMs = Math.min(...same.map(({ lastAgeMs }) => lastAgeMs));
        return `${text}: ${count > 0 ? `${counted(count, 'flow')}, the last` : 'seen'} ${formatSpan(lastMs)} ago`;
      },
    ),
    remedy: `see 'shoal flows --verdict ${verdict}${filter}'; if they are wanted, allow them in ${listWords([...labels])} of ${service ?? 'the network or the swarm'}`,
  };
}

const createProblem = defineProblems({
  policy_audit: (f: Refused) => describeFlows(f, 'audited'),
  policy_denied: (f: Refused & Pick<Harm, 'egressNodes'>) => ({
    ...describeFlows(f, 'denied'),
    explains: conditionsOf('egress', f.egressNodes),
  }),
  'policy_denied/outage'(f: Refused & Harm) {
    const described = describeFlows(f, 'denied');
    const share = `this cuts off ${f.cutOff.length} of its ${counted(f.clientCount, 'client')}: ${listWords(f.cutOff)}`;
    return {
      ...described,
      severity: 'failure',
      evidence: [share, ...described.evidence],
      explains: [...conditionsOf('egress', f.egressNodes), ...conditionsOf('calls', f.callers)],
    };
  },
  policy_ineffective: (f: PolicyFlaw & { others: PolicyFlaw[]; isPublic: boolean }) => ({
    severity: f.isMistake ? undefined : 'note',
    object: { kind: f.scope, name: f.name },
    text: `${f.scope === 'swarm' ? 'the swarm' : `${f.scope} ${f.name}`}: ${f.isPublic ? PROBLEMS.policy_ineffective.title : f.text}`,
    evidence: f.isPublic ? [] : f.others.map(({ text }) => text),
    remedy: f.isPublic ? "run 'shoal status' on a manager for the details" : f.remedy,
  }),
});

/** The flows that one service's rules have evaluated are one problem. */
const refusedFlows =
  (
    verdict: RefusedFlow['verdict'],
    describe: (refused: RuleContext & Refused) => DetectedProblem,
  ): Rule =>
  (context) => {
    const all = context.nodes.flatMap((node) =>
      (node.report?.refusedFlows ?? []).flatMap((flow) =>
        flow.verdict === verdict ? { node, flow } : [],
      ),
    );
    return Array.from(
      groupBy(all, ({ flow }) => flow.service),
      ([service, group]) => ({
        ...describe({ ...context, service, flows: group.map(({ flow }) => flow) }),
        object: service === undefined ? SWARM : { kind: 'service', name: service },
        nodes: group.map(({ node }) => node),
        since: earliest(group.map(({ node, flow }) => sinceAge(context, node, flow.since))),
      }),
    );
  };

/**
 * A denial is a failure if it cuts off most clients of a service. Clients count and not flows, because a denied one retries
 * quickly while an admitted one keeps its connections. A stranger is a client only of a service that admits no other.
 */
function classifyDenial(refused: RuleContext & Refused): DetectedProblem {
  const { nodes, nodeById, services, atMs } = refused;
  const evaluated = services.find(({ name }) => name === refused.service);
  const { name, labels = {}, stored, tasks = [] } = evaluated ?? {};
  const all = nodes
    .flatMap(({ report }) => report?.guardedClients ?? [])
    .filter(({ service }) => service === name);
  const inState = (wanted: string) => all.filter(({ state }) => state === wanted);
  const revoked = new Set(inState('revoked').map(({ peer, port }) => `${peer} ${port}`));
  const isUnproven =
    inState('admitted').length === 0 &&
    readLabel('shoal.accept', labels)?.length !== 0 &&
    atMs - (stored?.updatedAtMs ?? 0) < UNPROVEN_MS;
  const cutOff = new Set(
    inState('denied').flatMap(({ peer, port }) =>
      isUnproven || revoked.has(`${peer} ${port}`) ? peer : [],
    ),
  );
  const served = new Set(
    inState('admitted').flatMap(({ peer, lastAgeMs }) =>
      lastAgeMs < CLIENT_MS && !cutOff.has(peer) ? peer : [],
    ),
  );
  const egressNodes = nodes.filter(({ report }) =>
    report?.refusedFlows?.some(
      (flow) => flow.isOutside && flow.verdict === 'denied' && flow.service === name,
    ),
  );
  // Only the nodes of the tasks know whom they admit. A worker does not hear from them.
  const isKnown = tasks.some(
    ({ nodeId = '', status }) =>
      status.state === 'running' && nodeById.get(nodeId)?.report?.guardedClients !== undefined,
  );
  if (stored === undefined || !isKnown || cutOff.size <= served.size)
    return createProblem('policy_denied', { ...refused, egressNodes });
  return createProblem('policy_denied/outage', {
    ...refused,
    egressNodes,
    cutOff: [...cutOff],
    callers: services.filter(({ name }) => cutOff.has(name)),
    clientCount: cutOff.size + served.size,
  });
}

export const POLICY_RULES: Rules = {
  policy_audit: refusedFlows('audited', (refused) => createProblem('policy_audit', refused)),
  policy_denied: refusedFlows('denied', classifyDenial),
  policy_ineffective: ({ policyFlaws = [], isPublic }) =>
    Array.from(groupBy(policyFlaws, ({ scope, name }) => `${scope} ${name}`).values(), (flaws) => {
      const first = flaws.find(({ isMistake }) => isMistake) ?? flaws[0];
      const others = flaws.filter((flaw) => flaw !== first);
      const problem = createProblem('policy_ineffective', { ...first, others, isPublic });
      return { ...problem, durationMsMin: DEPLOYMENT_MS };
    }),
};
