/** These rules find injected faults, a lost quorum and lost nodes. */
import { groupBy } from '../../../../base/collections.js';
import { readFaultNodes } from '../../../../model/older-texts.js';
import type { ReportedFault } from '../wire/node-report.js';
import type { NodeFacts } from './facts.js';
import {
  type Condition,
  earliest,
  exactly,
  isAway,
  linkBetween,
  type Rule,
  type RuleContext,
  type RuleResult,
  SWARM,
  sinceAge,
} from './rule.js';
import { byName, counted, formatSpan, isPlainWord, listNodes, shellName } from './words.js';

/** A node needs less than this to move its session to another manager. */
const RECONNECT_MS = 5000;
/** Nodes that are lost within this time of each other have one cause. */
const TOGETHER_MS = 30_000;
/** A busy node may miss one request. */
const SILENT_MS = 10_000;
/** A milder fault of links does not make a node look down. */
const CUTS_OFF = { loss: 0.3, delay: 500 };

const isManager = ({ role }: NodeFacts) => role !== 'worker';
const isLost = (node: NodeFacts) =>
  node.isSuperseded === true || (isAway(node) && node.state === 'down' && !node.isForwarding);
const hasLostAgent = (node: NodeFacts) => isAway(node) && !isLost(node);
const conditions = (kind: 'lost' | 'node' | 'disk' | 'clock', nodes: readonly NodeFacts[]) =>
  nodes.map(({ id }): Condition => `${kind} ${id}`);
const be = (nodes: readonly unknown[]) => (nodes.length === 1 ? 'is' : 'are');

export const activeFaults: Rule = (context) => {
  const all = context.nodes.flatMap((node) =>
    (node.report?.faults ?? []).map((fault) => ({ node, fault })),
  );
  return Array.from(groupBy(all, ({ fault }) => fault.id).values(), ([{ node, fault }]) => {
    const isNamed = readFaultNodes(fault.text);
    const nodes = context.nodes.filter(({ name }) => isNamed(name));
    return {
      object: { kind: 'fault', name: fault.id },
      summary: `the fault '${fault.text}' is active`,
      evidence: [`${fault.by} added it, and it ends by itself in ${formatSpan(fault.leftMs)}`],
      remedy: `run 'shoal fault rm ${isPlainWord(fault.id) ? fault.id : '--all'}'`,
      nodes,
      since: sinceAge(context, node, fault),
      explains: explainedByFault(fault, nodes),
    };
  });
};

function explainedByFault(
  { kind, amount = 0, planes }: ReportedFault,
  nodes: readonly NodeFacts[],
): Condition[] {
  if (kind === 'clock') return conditions('clock', nodes);
  const quorum: Condition[] = nodes.some(isManager) ? ['quorum'] : [];
  if (kind === 'disk-slow') return [...conditions('disk', nodes), ...quorum];
  const lost = [...conditions('lost', nodes), ...quorum];
  if (planes.length === 0) return lost;
  const isSevere =
    kind === 'loss' || kind === 'delay'
      ? amount >= CUTS_OFF[kind]
      : kind !== 'duplicate' && kind !== 'reorder';
  const links = nodes.flatMap((a, i) => nodes.slice(i + 1).map((b) => linkBetween(a.id, b.id)));
  return isSevere && planes.some((plane) => plane !== 'data') ? [...links, ...lost] : links;
}

export const noLeader: Rule = (context) => {
  const { self, nodes, scope, staleMs } = context;
  const cutOff = self.report?.cutOff;
  if (cutOff === undefined || cutOff.error !== undefined) return [];
  // A quorum has confirmed a read since the node made its report. An older agent's status does not say that.
  if (scope === 'swarm' && staleMs === undefined && self.answer === 'full') return [];
  const managers = nodes.filter(isManager);
  const missing = managers.filter((node) => isAway(node) || node.isUnreachableManager);
  const names = listNodes(missing);
  const isExplained = 2 * missing.length >= managers.length && missing.length > 0;
  const where = scope === 'swarm' ? 'here' : 'on a manager';
  return [
    {
      object: SWARM,
      summary: isExplained
        ? `the managers have no quorum: ${self.name} cannot reach ${names}, ${missing.length} of ${counted(managers.length, 'manager')}`
        : 'the managers have no leader',
      evidence: [
        'changes are refused and lost tasks are not replaced; running tasks and networks go on',
        ...(staleMs === undefined ? [] : [`this node's state is ${formatSpan(staleMs)} old`]),
      ],
      remedy: isExplained
        ? `start or reconnect ${names}; only if they are lost for good, run 'shoal recover' ${where}`
        : `run 'shoal doctor' ${where} to find slow disks and blocked ports of the managers`,
      nodes: [self, ...missing],
      since: sinceAge(context, self, cutOff.since),
      durationMsMin: scope === 'swarm' ? 0 : RECONNECT_MS,
      causes: ['quorum'],
      explains: ['quorum', ...conditions('lost', missing)],
    },
  ];
};

export const noManager: Rule = (context) => {
  const { self, nodes, isPublic } = context;
  const cutOff = nodes.filter(
    (node) => node.report?.cutOff && (node !== self || node.report.cutOff.error !== undefined),
  );
  const [first] = cutOff;
  if (first === undefined) return [];
  const errors = cutOff.map(
    ({ name, report }) => `${name}: ${report?.cutOff?.error ?? 'its manager has no quorum'}`,
  );
  const isSelf = cutOff.includes(self);
  const managers = nodes.filter(isManager);
  return [
    {
      object: cutOff.length > 1 ? SWARM : { kind: 'node', name: first.name },
      summary: `${listNodes(cutOff)} ${cutOff.length > 1 ? 'reach' : 'reaches'} no manager with a quorum`,
      evidence: isPublic ? [] : errors,
      remedy: `check that the agent runs on ${listNodes(managers)}, and run 'shoal doctor' on ${first.name}: it probes the control port`,
      nodes: cutOff,
      since: earliest(cutOff.map((node) => sinceAge(context, node, node.report?.cutOff?.since))),
      durationMsMin: RECONNECT_MS,
      causes: ['quorum', ...conditions('lost', cutOff)],
      explains: [
        ...conditions('node', cutOff),
        ...(isSelf ? ['quorum' as const, ...conditions('lost', managers)] : []),
      ],
    },
  ];
};

/** Groups the lost nodes by when they were lost. Those that have left, were superseded or were drained each stand alone. */
function groupLost({ nodes }: RuleContext): NodeFacts[][] {
  const lost = nodes.filter(isLost).sort((a, b) => (a.awaySinceMs ?? 0) - (b.awaySinceMs ?? 0));
  const groups: NodeFacts[][] = [];
  for (const node of lost.filter((one) => !isRetired(one))) {
    const group = groups.at(-1);
    const gapMs = (node.awaySinceMs ?? 0) - (group?.at(-1)?.awaySinceMs ?? 0);
    if (group !== undefined && gapMs <= TOGETHER_MS) group.push(node);
    else groups.push([node]);
  }
  return [...groups, ...lost.filter(isRetired).map((node) => [node])];
}

const isRetired = ({ hasLeft, isSuperseded, availability }: NodeFacts) =>
  hasLeft || isSuperseded || availability === 'drain';

const aboutAway = (nodes: readonly NodeFacts[]) => ({
  nodes,
  since: exactly(nodes[0]?.awaySinceMs),
  causes: conditions('lost', nodes),
  explains: conditions('node', nodes),
});

export const partitions: Rule = (context) =>
  groupLost(context)
    .filter((nodes) => nodes.length > 1)
    .map((nodes) => ({
      ...aboutAway(nodes),
      object: SWARM,
      summary: `${listNodes(nodes)} became unreachable together`,
      evidence: [
        ...describeMargin(context, nodes),
        ...(context.scope === 'swarm'
          ? []
          : [
              `${context.self.name} may be on the side that is cut off: 'shoal status' on a manager shows that`,
            ]),
      ],
      remedy: `check the power and the network that they share, then run 'shoal doctor' on ${nodes.toSorted(byName)[0]?.name}`,
    }));

export const unreachableNodes: Rule = (context) =>
  groupLost(context).flatMap(([node, other]): RuleResult[] => {
    if (node === undefined || other !== undefined) return [];
    const [name, word] = [node.name, shellName(node)];
    const force = node.state === 'down' ? '' : '--force ';
    const fate = node.isSuperseded
      ? 'is an earlier node of a host that has joined again'
      : node.hasLeft && 'has left the swarm';
    const demote = isManager(node) ? `shoal node demote ${word} && ` : '';
    const away = context.hasEncryption ? context.nodes.filter(hasLostAgent) : [];
    const caution = away.length > 0 ? `start the agent on ${listNodes(away)} and then ` : '';
    const remove = `${caution}run '${demote}shoal node rm ${force}${word}'${context.scope === 'swarm' ? '' : ' on a manager'}`;
    return [
      {
        ...aboutAway([node]),
        severity: isRetired(node) ? 'warning' : 'failure',
        object: { kind: 'node', name },
        summary: `${name} ${fate || 'is down or cut off'}`,
        evidence: describeMargin(context, [node]),
        remedy: fate
          ? remove
          : `start or reconnect ${name} (${node.address}); if it is gone for good, ${remove}`,
      },
    ];
  });

/** Says when the swarm could not lose one more manager. */
function describeMargin({ nodes, self }: RuleContext, lost: readonly NodeFacts[]): string[] {
  const managers = nodes.filter(isManager);
  const left = managers.filter((node) => !isAway(node)).length;
  const isLast = left === Math.floor(managers.length / 2) + 1 && !self.report?.cutOff;
  return isLast && lost.some(isManager)
    ? [`${left} of ${managers.length} managers are left: the loss of another would end the quorum`]
    : [];
}

export const lostAgents: Rule = (context) =>
  context.nodes.filter(hasLostAgent).map((node) => {
    const { name, isForwarding, state } = node;
    return {
      ...aboutAway([node]),
      severity: state === 'down' && !isRetired(node) ? 'failure' : 'warning',
      object: { kind: 'node', name },
      summary: `the agent of ${name} is away${isForwarding ? ', while its data process still forwards' : ''}`,
      evidence: [
        state === 'down'
          ? `${name} counts as down, so other nodes send its tasks nothing, and replace them`
          : `the tasks of ${name} run on, but nothing restarts them, and its tables grow old`,
        ...(context.hasEncryption
          ? [
              `'shoal node rm' of another node would now cut ${name} off from encrypted networks until its agent is back`,
            ]
          : []),
        ...describeMargin(context, [node]),
      ],
      remedy: `run 'systemctl restart shoal' on ${name}, and 'shoal doctor' there if that fails`,
    };
  });

export const silentNodes: Rule = (context) => {
  const silent = context.nodes.filter((node) => node.answer === 'none' && !isAway(node));
  const causesOf = ({ id }: NodeFacts): Condition[] => [
    `lost ${id}`,
    linkBetween(id, context.self.id),
  ];
  const groups = groupBy(silent, (node) => context.findCause(causesOf(node)));
  return Array.from(groups.values(), (nodes) => ({
    object: nodes.length > 1 ? SWARM : { kind: 'node', name: nodes[0].name },
    summary: `${listNodes(nodes)} ${be(nodes)} not down, but ${nodes.length > 1 ? 'do' : 'does'} not answer ${context.self.name}`,
    evidence: ['problems that only the node itself can see are missing from this list'],
    remedy: `look at the load of ${nodes[0].name}, and run 'shoal doctor': it probes the gossip port`,
    nodes,
    durationMsMin: SILENT_MS,
    causes: nodes.flatMap(causesOf),
  }));
};

export const staleAnswer: Rule = ({ staleMs, self, atMs }) =>
  staleMs === undefined || self.report?.cutOff
    ? []
    : [
        {
          object: { kind: 'node', name: self.name },
          summary: `no quorum confirmed the state of ${self.name} in time, so this answer may be out of date`,
          remedy:
            "try again, and if it stays, run 'shoal doctor' to find slow disks and blocked ports",
          nodes: [self],
          since: { sinceMs: atMs - staleMs, isFirstSeen: true },
          causes: ['quorum'],
        },
      ];
