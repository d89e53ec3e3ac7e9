/** These rules find flows that network policy refuses or would refuse, and labels of policy without effect. */
import { groupBy } from '../../../base/collections.js';
import { PROBLEMS } from '../../../model/problem-codes.js';
import {
  earliest,
  type Rule,
  type RuleResult,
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

/** The flows that one service's rules have evaluated are one problem. */
const refusedFlows =
  (verdict: RefusedFlow['verdict']): Rule =>
  (context) => {
    const all = context.nodes.flatMap((node) =>
      (node.report?.refusedFlows ?? []).flatMap((flow) =>
        flow.verdict === verdict ? { node, flow } : [],
      ),
    );
    return Array.from(
      groupBy(all, ({ flow }) => flow.service),
      ([service, group]): RuleResult => {
        const flows = group.map(({ flow }) => flow);
        const peers = (isOutside: boolean) =>
          flows.flatMap((flow) => (flow.isOutside === isOutside ? flow.peer : []));
        const directions = [
          ...(peers(false).length > 0 ? [`from ${listWords(peers(false))}`] : []),
          ...(peers(true).length > 0 ? ['to the outside'] : []),
        ].join(' and ');
        const subject = service === undefined ? 'the default policy' : `the policy of ${service}`;
        const filter = service !== undefined && isPlainWord(service) ? ` --service ${service}` : '';
        const suggest = `'shoal policy suggest${verdict === 'denied' ? ' --denied' : ''}'`;
        // The address that a task has tried to reach may be part of its configuration.
        const shown = flows.filter(({ isOutside }) => !(isOutside && context.isPublic));
        return {
          object: service === undefined ? SWARM : { kind: 'service', name: service },
          summary: `${subject} ${verdict === 'denied' ? 'denies' : 'would deny'} flows ${directions}`,
          evidence: Array.from(
            groupBy(shown, ({ text }) => text),
            ([text, same]) => {
              const count = same.reduce((sum, flow) => sum + flow.count, 0);
              const lastMs = Math.min(...same.map(({ lastAgeMs }) => lastAgeMs));
              return `${text}: ${count > 0 ? `${counted(count, 'flow')}, the last` : 'seen'} ${formatSpan(lastMs)} ago`;
            },
          ),
          remedy: `see 'shoal flows --verdict ${verdict}${filter}'; if they are wanted, ${suggest} prints rules for them`,
          nodes: group.map(({ node }) => node),
          since: earliest(group.map(({ node, flow }) => sinceAge(context, node, flow.since))),
        };
      },
    );
  };

export const auditedFlows = refusedFlows('audited');
export const deniedFlows = refusedFlows('denied');

export const ineffectivePolicies: Rule = ({ policyFlaws = [], isPublic }) =>
  Array.from(groupBy(policyFlaws, ({ scope, name }) => `${scope} ${name}`).values(), (flaws) => {
    const first = flaws.find(({ isMistake }) => isMistake) ?? flaws[0];
    const { scope: kind, name } = first;
    return {
      severity: first.isMistake ? undefined : 'note',
      object: { kind, name },
      summary: `${kind === 'swarm' ? 'the swarm' : `${kind} ${name}`}: ${isPublic ? PROBLEMS.policy_ineffective.title : first.text}`,
      evidence: isPublic ? [] : flaws.flatMap((flaw) => (flaw === first ? [] : flaw.text)),
      remedy: isPublic ? "run 'shoal status' on a manager for the details" : first.remedy,
      durationMsMin: DEPLOYMENT_MS,
    };
  });

export const unenforcedPolicies: Rule = ({ unprotected = [], nodeById }) =>
  unprotected.flatMap(({ service, nodeIds }): RuleResult[] => {
    const nodes = nodeIds.flatMap((id) => nodeById.get(id) ?? []);
    return nodes.slice(0, 1).map((first) => ({
      object: { kind: 'service', name: service },
      summary: `the rules of ${service} do not hold on ${listNodes(nodes)}, where Shoal is older than 0.5`,
      remedy: `upgrade Shoal there, or run 'shoal node update --availability drain ${shellName(first)}'`,
      nodes,
    }));
  });
