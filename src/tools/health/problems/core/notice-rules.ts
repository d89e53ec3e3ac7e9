/** These rules pass on what nodes have found alone, and the labels that have no effect. */
import { groupBy } from '../../../../base/collections.js';
import { labelWarnings } from '../../../../model/label-problems.js';
import {
  isProblemCode,
  PROBLEMS,
  type ProblemCode,
  severityOf,
} from '../../../../model/problem-codes.js';
import type { Labels } from '../../../../model/swarm-model.js';
import type { Labelled } from './facts.js';
import {
  type Condition,
  earliest,
  type Rule,
  type RuleContext,
  type RuleResult,
  SWARM,
  sinceAge,
} from './rule.js';
import { isPlainWord, listNodes } from './words.js';

type Links = (nodeId: string, context: RuleContext) => Pick<RuleResult, 'causes' | 'explains'>;

/** A notice of a code that is not listed stands alone. */
const LINKS: Partial<Record<ProblemCode, Links>> = {
  link_down: (id, { self, nodes }) => ({
    // To a node without its link, all others look lost.
    explains:
      id === self.id
        ? ['quorum', `node ${id}`, ...nodes.map((node): Condition => `lost ${node.id}`)]
        : [`node ${id}`, `lost ${id}`],
  }),
  data_process_down: (id) => ({ explains: [`node ${id}`] }),
  disk_slow: (id) => ({ causes: [`disk ${id}`] }),
  clock_skew: (id) => ({ causes: [`clock ${id}`] }),
  engine_missing: () => ({ explains: ['engine'] }),
  task_blocked: (id) => ({ causes: ['quorum', `node ${id}`] }),
  published_port_unserved: (id) => ({ explains: [`firewall ${id}`] }),
};

const PRIVATE_REMEDY = "run 'shoal status' on this host for the details";
const IGNORED_LABELS_MAX = 10;

/** Equal notices of several nodes are one problem. A code of a later version counts as `node_warning`. */
export function findNotices(context: RuleContext, code: ProblemCode): RuleResult[] {
  const all = context.nodes.flatMap((node) =>
    (node.report?.notices ?? [])
      .filter((notice) => (isProblemCode(notice.code) ? notice.code : 'node_warning') === code)
      .map((notice) => ({ node, notice })),
  );
  const groups = groupBy(all, ({ notice }) => `${severityOf(notice)} ${notice.text}`);
  return Array.from(groups.values(), (group): RuleResult => {
    const [{ node, notice }] = group;
    const nodes = [...new Set(group.map((one) => one.node))];
    const links =
      notice.severity === 'note' ? [] : nodes.map(({ id }) => LINKS[code]?.(id, context));
    const all = (key: 'causes' | 'explains'): Condition[] =>
      links.flatMap((one) => one?.[key] ?? []);
    return {
      severity: notice.severity,
      object: notice.object ?? (nodes.length > 1 ? SWARM : { kind: 'node', name: node.name }),
      summary: `${listNodes(nodes)}: ${context.isPublic ? PROBLEMS[code].title : notice.text}`,
      remedy: context.isPublic ? PRIVATE_REMEDY : notice.remedy,
      nodes,
      since: earliest(group.map((one) => sinceAge(context, one.node, one.notice.since))),
      causes: all('causes'),
      explains: all('explains'),
    };
  });
}

export const ignoredLabels: Rule = (context) => [
  ...context.services.flatMap(({ name, labels }) => checkLabels(context, 'service', name, labels)),
  ...context.labelled.flatMap(({ scope, name, labels }) =>
    checkLabels(context, scope, name, labels),
  ),
];

function checkLabels(
  { isPublic }: RuleContext,
  kind: Labelled['scope'] | 'service',
  name: string,
  labels: Labels,
): RuleResult[] {
  const [first, ...others] = labelWarnings(kind, labels);
  if (first === undefined) return [];
  const keys = Object.keys(labels)
    .filter((key) => labelWarnings(kind, { [key]: labels[key] ?? '' }).length > 0)
    .slice(0, IGNORED_LABELS_MAX);
  const flags = keys.map((key) => `--label-rm ${isPlainWord(key) ? key : 'KEY'}`).join(' ');
  const target = kind === 'swarm' ? '' : ` ${isPlainWord(name) ? name : 'NAME'}`;
  const subject = kind === 'swarm' ? 'the swarm' : `${kind} ${name}`;
  return [
    {
      // The labels of a network cannot be changed while it is in use.
      severity: kind === 'network' ? 'note' : undefined,
      object: { kind, name },
      summary: `${subject}: ${isPublic ? PROBLEMS.label_ignored.title : first}`,
      evidence: isPublic ? [] : others,
      remedy:
        kind === 'network'
          ? 'leave the label out when you next create the network'
          : `run 'shoal ${kind} update ${flags}${target}', and add the label that was meant`,
    },
  ];
}
