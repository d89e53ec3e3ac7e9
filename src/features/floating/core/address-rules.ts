/** These rules compare what the nodes report about each floating address. */
import { groupBy } from '../../../base/collections.js';
import { compareNames } from '../../../base/compare-names.js';
import { readLabel } from '../../../model/labels.js';
import type { Facts, NodeFacts, ServiceFacts } from '../../../tools/health/problems/core/facts.js';
import { groupNonListeningTasks } from '../../../tools/health/problems/core/port-rules.js';
import {
  type Condition,
  linkBetween,
  type Rule,
  type RuleContext,
  type RuleResult,
} from '../../../tools/health/problems/core/rule.js';
import { listNodes, listWords } from '../../../tools/health/problems/core/words.js';
import type { ReportedAddress } from '../../../tools/health/problems/wire/node-report.js';
import type { AddressOverview } from '../../../tools/health/problems/wire/overview.js';

/** An election takes up to two seconds, and the reports of nodes are not of one instant. */
const SETTLE_MS = 5000;

interface FloatingAddress {
  readonly address: string;
  readonly mode: AddressOverview['mode'];
  readonly services: readonly ServiceFacts[];
  readonly reports: readonly (ReportedAddress & { readonly node: NodeFacts })[];
  /** These nodes say that they hold it. */
  readonly holders: readonly NodeFacts[];
  /** The holders, and the nodes without a report whose heartbeats others hear. */
  readonly knownHolders: readonly NodeFacts[];
}

function gather({ services, nodes }: Facts): FloatingAddress[] {
  const uses = services.flatMap((service) =>
    (service.ports.length > 0 ? (readLabel('shoal.address', service.labels) ?? []) : []).map(
      (address) => ({ address, service }),
    ),
  );
  const reported = groupBy(
    nodes.flatMap((node) => (node.report?.addresses ?? []).map((one) => ({ ...one, node }))),
    ({ address }) => address,
  );
  return Array.from(
    groupBy(uses, ({ address }) => address),
    ([address, group]) => {
      const reports = reported.get(address) ?? [];
      const holders = reports.flatMap(({ state, node }) => (state === 'holder' ? node : []));
      const heard = new Set(reports.map(({ holder }) => holder));
      return {
        address,
        reports,
        holders,
        mode: readLabel('shoal.address.mode', group[0].service.labels),
        services: group.map(({ service }) => service),
        knownHolders: [...holders, ...nodes.filter(({ id, report }) => !report && heard.has(id))],
      };
    },
  );
}

const inState = ({ reports }: FloatingAddress, wanted: string) =>
  reports.flatMap(({ state, node }) => (state === wanted ? node : []));

const namesOf = (all: readonly { name: string }[]) =>
  all.map(({ name }) => name).sort(compareNames);

export function describeAddresses(facts: Facts): AddressOverview[] {
  return gather(facts)
    .map((one) => ({
      address: one.address,
      mode: one.mode,
      services: namesOf(one.services),
      holders: namesOf(one.knownHolders),
      standbys: namesOf(inState(one, 'standby')),
      formerHolders: namesOf(inState(one, 'former')),
    }))
    .sort((a, b) => compareNames(a.address, b.address));
}

/** A reader without a login gets no label value, so the address is then named by its services. */
function describe({ isPublic }: RuleContext, { address, services }: FloatingAddress) {
  const owners = listWords(namesOf(services));
  return {
    object: { kind: 'address', name: isPublic ? owners : address } as const,
    subject: isPublic ? `a floating address of ${owners}` : `${address} of ${owners}`,
    change: `set another with 'shoal service update --label-add shoal.address=ADDRESS ${services[0]?.name}'`,
  };
}

const findConflicts = ({ reports }: FloatingAddress) =>
  reports.filter(({ obstacle, foreignMac }) => obstacle === 'own_address' || foreignMac);

export const conflictingAddresses: Rule = (context) =>
  gather(context).flatMap((one): RuleResult[] => {
    const found = findConflicts(one);
    if (found.length === 0) return [];
    const { object, subject, change } = describe(context, one);
    const mac = found.find(({ foreignMac }) => foreignMac)?.foreignMac;
    const isOwn = found.some(({ obstacle }) => obstacle === 'own_address');
    const host = context.isPublic ? 'another host' : `the host with the MAC ${mac}`;
    return [
      {
        object,
        summary: `no node takes ${subject}: ${isOwn ? 'a node has it as its own address' : `${host} answers for it`}`,
        remedy: `remove the address from that host, and a node takes it; or ${change}`,
        nodes: found.map(({ node }) => node),
      },
    ];
  });

const OBSTACLES: Readonly<Record<string, string>> = {
  no_link: 'no Ethernet link has the address in its subnet',
  no_carrier: 'the link of its subnet is down',
  reserved: 'it is the first or last address of its subnet',
  on_link: 'a routed address must be outside the subnets of the links',
  error: 'the address could not be set up',
};

function explainObstacles({ isPublic }: RuleContext, { reports }: FloatingAddress): string[] {
  const unable = reports.filter(({ obstacle }) => obstacle !== undefined);
  const groups = groupBy(unable, ({ obstacle = '', error }) =>
    error === undefined || isPublic ? (OBSTACLES[obstacle] ?? obstacle) : error,
  );
  return Array.from(groups, ([why, all]) => `${listNodes(all.map(({ node }) => node))}: ${why}`);
}

/** A node that was not asked, or that forwards without its agent, may hold the address. */
const knowsAllNodes = ({ scope, nodes }: RuleContext) =>
  scope === 'swarm' &&
  nodes.every(({ report, state, isForwarding }) => report || (state === 'down' && !isForwarding));

export const unheldAddresses: Rule = (context) =>
  gather(context).flatMap((one): RuleResult[] => {
    if (one.knownHolders.length > 0 || findConflicts(one).length > 0) return [];
    if (!knowsAllNodes(context)) return [];
    const { object, subject, change } = describe(context, one);
    const isAble = one.reports.some(({ state }) => state !== 'unable');
    const common = { object, evidence: explainObstacles(context, one) };
    if (!isAble && one.reports.length > 0)
      return [
        {
          ...common,
          summary: `no node can hold ${subject}`,
          remedy: `${change}, ${one.mode === 'link' ? "from the subnet of the nodes' link; or announce this one by BGP, with shoal.address.mode=routed" : "outside the nodes' subnets; or remove shoal.address.mode"}`,
        },
      ];
    if (one.services.every(({ desired }) => desired === 0)) return [];
    return [
      {
        ...common,
        summary: `no node holds ${subject}`,
        remedy: `a node needs release 0.5${one.mode === 'routed' ? ', must not be drained, and must reach a task' : ''}: see 'shoal node ls' and 'shoal service ps ${one.services[0]?.name}'`,
        durationMsMin: SETTLE_MS,
        causes: one.services.map(({ id }): Condition => `service ${id}`),
      },
    ];
  });

/** Services without a running task, or whose tasks do not listen, have problems of their own. */
export const unservedAddresses: Rule = (context) =>
  gather(context).flatMap((one): RuleResult[] => {
    const [holder] = one.knownHolders;
    const counts = one.reports.flatMap(({ servedCount }) => servedCount ?? []);
    if (one.mode === 'routed' || holder === undefined || counts.length === 0) return [];
    const notListening = groupNonListeningTasks(context);
    const running = one.services.filter(
      ({ name, tasks }) =>
        !notListening.has(name) && tasks.some(({ status }) => status.state === 'running'),
    );
    const servedCount = Math.max(...counts);
    if (servedCount >= running.length) return [];
    const { object, subject } = describe(context, one);
    const extent = servedCount === 0 ? 'it' : 'all of its services';
    return [
      {
        object,
        summary: `${holder.name} holds ${subject} but cannot serve ${extent}, and no fitter node takes over`,
        remedy: `run 'shoal doctor' on ${holder.name}: a holder must hear its link, have the ports open, and reach a task`,
        nodes: [holder],
        durationMsMin: SETTLE_MS,
        causes: running.map(({ id }): Condition => `service ${id}`),
      },
    ];
  });

export const splitAddresses: Rule = (context) =>
  gather(context).flatMap((one): RuleResult[] => {
    const [first, second] = one.holders;
    if (one.mode === 'routed' || first === undefined || second === undefined) return [];
    const { object, subject } = describe(context, one);
    return [
      {
        object,
        summary: `${listNodes(one.holders)} each hold ${subject}: they do not hear each other on its link`,
        remedy:
          'connect their links, and let the switches pass broadcasts of EtherType 0x88b5; if the links are separate networks with the same subnet, use shoal.address.mode=routed',
        nodes: one.holders,
        durationMsMin: SETTLE_MS,
        causes: [linkBetween(first.id, second.id)],
      },
    ];
  });

export const loneHolders: Rule = (context) =>
  gather(context).flatMap((one): RuleResult[] => {
    const able = one.reports.filter(({ state }) => state !== 'unable');
    if (one.mode === 'routed' || one.holders.length !== 1 || able.length !== 1) return [];
    if (context.nodes.length < 2 || !knowsAllNodes(context)) return [];
    const { object, subject } = describe(context, one);
    return [
      {
        object,
        summary: `only ${listNodes(one.holders)} can hold ${subject}, which would not survive that node`,
        evidence: explainObstacles(context, one),
        remedy: 'connect another node of release 0.5 or later to that subnet',
        nodes: one.holders,
        durationMsMin: SETTLE_MS,
        causes: context.nodes.map(({ id }): Condition => `node ${id}`),
      },
    ];
  });
