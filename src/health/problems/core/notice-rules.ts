/** These rules pass on what nodes have found alone, and the stored labels that have no effect. */
import { groupBy } from '../../../base/collections.ts';
import { DESCRIBED_MISTAKES_MAX, listLabelMistakes } from '../../../model/label-problems.ts';
import {
  type Condition,
  type DetectedProblem,
  isProblemCode,
  PROBLEMS,
  type ProblemCode,
  severityOf,
} from '../../../model/problem-codes.ts';
import { NOTICE_LINKS } from '../../../model/problem-texts.ts';
import { listServiceMistakes } from '../../../model/service-mistakes.ts';
import { earliest, type Rule, type RuleContext, sinceAge } from './rule.ts';
import { createSwarmProblem } from './rule-texts.ts';
import { listNodes } from './words.ts';

const PRIVATE_REMEDY = "run 'shoal status' on this host for the details";

/** Equal notices of several nodes are one problem. A code of a later version counts as `node_warning`. */
export function findNotices(context: RuleContext, code: ProblemCode): DetectedProblem[] {
  const all = context.nodes.flatMap((node) =>
    (node.report?.notices ?? [])
      .filter((notice) => (isProblemCode(notice.code) ? notice.code : 'node_warning') === code)
      .map((notice) => ({ node, notice })),
  );
  const groups = groupBy(all, ({ notice }) => `${severityOf(notice)} ${notice.text}`);
  return Array.from(groups.values(), (group) => {
    const [{ notice }] = group;
    const nodes = [...new Set(group.map((one) => one.node))];
    const links =
      notice.severity === 'note'
        ? []
        : nodes.map(({ id }) => NOTICE_LINKS.get(code)?.(id, context));
    const all = (key: 'causes' | 'explains'): Condition[] =>
      links.flatMap((one) => one?.[key] ?? []);
    // The manager that has seen a clone is not involved, and the text names the node that is.
    const prefix = code === 'node_cloned' ? '' : `${listNodes(nodes)}: `;
    return {
      code,
      severity: notice.severity,
      object: notice.object,
      text: `${prefix}${context.isPublic ? PROBLEMS[code].title : notice.text}`,
      remedy: context.isPublic ? PRIVATE_REMEDY : notice.remedy,
      nodes,
      since: earliest(group.map((one) => sinceAge(context, one.node, one.notice.since))),
      causes: all('causes'),
      explains: all('explains'),
    };
  });
}

export const ignoredLabels: Rule = ({
  services,
  labelled,
  misspelledEncryption = [],
  isPublic,
}) => [
  ...misspelledEncryption.map((name) =>
    createSwarmProblem('label_ignored/encryption', { name, isPublic }),
  ),
  ...[
    ...services.map(({ name, labels, stored }) => ({
      kind: 'service' as const,
      name,
      all: stored ? listServiceMistakes(stored.spec) : listLabelMistakes('service', labels),
    })),
    ...labelled.map(({ scope, name, labels }) => ({
      kind: scope,
      name,
      all: listLabelMistakes(scope, labels),
    })),
  ].map(({ kind, name, all }) => {
    const mistakes = all
      .toSorted((a, b) => Number(a.kind === 'idle') - Number(b.kind === 'idle'))
      .slice(0, DESCRIBED_MISTAKES_MAX);
    if (mistakes.length === 0) return undefined;
    return createSwarmProblem('label_ignored', { kind, name, mistakes, isPublic });
  }),
];
