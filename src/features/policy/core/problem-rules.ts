/** These rules find flows that network policy refuses or would refuse, and labels of policy without effect. */
import { groupBy } from '../../../base/collections.js';
import { PROBLEMS } from '../../../model/problem-codes.js';
import { defineProblems } from '../../../model/problem-texts.js';
import type { NodeFacts } from '../../../tools/health/problems/core/facts.js';
import {
  earliest,
  type Rule,
  type Rules,
  SWARM,
  sinceAge,
} from '../../../tools/health/problems/core/rule.js';
import {
  counted,
  formatSpan,
  isPlainWord,
  listNodes,
  listWords,
  shellName,
} from '../../../tools/health/problems/core/words.js';
import type { RefusedFlow } from '../../../tools/health/problems/wire/node-report.js';
import type { PolicyFlaw } from './flaws.js';

declare module '../../../tools/health/problems/core/facts.js' {
  interface Facts {
    /** These services enforce rules, and have running tasks on these nodes, which are too old for that. */
    readonly unprotected?: readonly {
      readonly service: string;
      readonly nodeIds: readonly string[];
    }[];
    /** Only a manager looks for labels of policy that have no effect. */
    readonly policyFlaws?: readonly PolicyFlaw[];
  }
}

/** The services of a stack are created one after the other. */
const DEPLOYMENT_MS = 30_000;

type Refused = { service: string | undefined; flows: RefusedFlow[]; isPublic: boolean };

function describeFlows({ service, flows, isPublic }: Refused, verdict: RefusedFlow['verdict']) {
  const peers = flows.flatMap((flow) => (flow.isOutside ? [] : flow.peer));
  const directions = [
    ...(peers.length > 0 ? [`from ${listWords(peers)}`] : []),
    ...(flows.some(({ isOutside }) => isOutside) ? ['to the outside'] : []),
  ].join(' and ');
  const subject = service === undefined ? 'the default policy' : `the policy of ${service}`;
  const filter = service !== undefined && isPlainWord(service) ? ` --service ${service}` : '';
  const suggest = `'shoal policy suggest${verdict === 'denied' ? ' --denied' : ''}'`;
  // The address that a task has tried to reach may be part of its configuration.
  const shown = flows.filter(({ isOutside }) => !(isOutside && isPublic));
  return {
    text: `${subject} ${verdict === 'denied' ? 'denies' : 'would deny'} flows ${directions}`,
    evidence: [...groupBy(shown, ({ text }) => text)].map(([text, same]) => {
      const count = same.reduce((sum, flow) => sum + flow.count, 0);
      const lastMs = Math.min(...same.map(({ lastAgeMs }) => lastAgeMs));
      return `${text}: ${count > 0 ? `${counted(count, 'flow')}, the last` : 'seen'} ${formatSpan(lastMs)} ago`;
    }),
    remedy: `see 'shoal flows --verdict ${verdict}${filter}'; if they are wanted, ${suggest} prints rules for them`,
  };
}

const createProblem = defineProblems({
  policy_audit: (f: Refused) => describeFlows(f, 'audited'),
  policy_denied: (f: Refused) => describeFlows(f, 'denied'),
  policy_ineffective: (f: PolicyFlaw & { others: PolicyFlaw[]; isPublic: boolean }) => ({
    severity: f.isMistake ? undefined : 'note',
    object: { kind: f.scope, name: f.name },
    text: `${f.scope === 'swarm' ? 'the swarm' : `${f.scope} ${f.name}`}: ${f.isPublic ? PROBLEMS.policy_ineffective.title : f.text}`,
    evidence: f.isPublic ? [] : f.others.map(({ text }) => text),
    remedy: f.isPublic ? "run 'shoal status' on a manager for the details" : f.remedy,
  }),
  policy_unenforced: (f: { service: string; nodes: NodeFacts[]; first: NodeFacts }) => ({
    object: { kind: 'service', name: f.service },
    text: `the rules of ${f.service} do not hold on ${listNodes(f.nodes)}, where Shoal is older than 0.5`,
    remedy: `upgrade Shoal there, or run 'shoal node update --availability drain ${shellName(f.first)}'`,
  }),
});

/** The flows that one service's rules have evaluated are one problem. */
const refusedFlows =
  (code: 'policy_audit' | 'policy_denied', verdict: RefusedFlow['verdict']): Rule =>
  (context) => {
    const all = context.nodes.flatMap((node) =>
      (node.report?.refusedFlows ?? []).flatMap((flow) =>
        flow.verdict === verdict ? { node, flow } : [],
      ),
    );
    return [...groupBy(all, ({ flow }) => flow.service)].map(([service, group]) => ({
      ...createProblem(code, { ...context, service, flows: group.map(({ flow }) => flow) }),
      object: service === undefined ? SWARM : { kind: 'service', name: service },
      nodes: group.map(({ node }) => node),
      since: earliest(group.map(({ node, flow }) => sinceAge(context, node, flow.since))),
    }));
  };

export const POLICY_RULES: Rules = {
  policy_audit: refusedFlows('policy_audit', 'audited'),
  policy_denied: refusedFlows('policy_denied', 'denied'),
  policy_ineffective: ({ policyFlaws = [], isPublic }) =>
    Array.from(groupBy(policyFlaws, ({ scope, name }) => `${scope} ${name}`).values(), (flaws) => {
      const first = flaws.find(({ isMistake }) => isMistake) ?? flaws[0];
      const others = flaws.filter((flaw) => flaw !== first);
      const problem = createProblem('policy_ineffective', { ...first, others, isPublic });
      return { ...problem, durationMsMin: DEPLOYMENT_MS };
    }),
  policy_unenforced: ({ unprotected = [], nodeById }) =>
    unprotected.map(({ service, nodeIds }) => {
      const nodes = nodeIds.flatMap((id) => nodeById.get(id) ?? []);
      const [first] = nodes;
      return first && { ...createProblem('policy_unenforced', { service, nodes, first }), nodes };
    }),
};
