/** These rules compare what the nodes report about each floating address. */

import { groupBy } from '../../../base/collections.ts';
import { compareNames } from '../../../base/compare-names.ts';
import type { Facts, NodeFacts, ServiceFacts } from '../../../health/problems/core/facts.ts';
import { groupNonListeningTasks, listSiteNodes } from '../../../health/problems/core/port-rules.ts';
import {
  conditionsOf,
  linkBetween,
  type Rule,
  type RuleContext,
  type Rules,
} from '../../../health/problems/core/rule.ts';
import { listNodes, listWords } from '../../../health/problems/core/words.ts';
import type { ReportedAddress } from '../../../health/problems/wire/node-report.ts';
import type { AddressOverview } from '../../../health/problems/wire/overview.ts';
import { readLabel } from '../../../model/labels.ts';
import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { foldSiteValue, type Site } from '../../../model/sites.ts';

/** An election takes up to two seconds, and the reports of nodes are not of one instant. */
const SETTLE_MS = 5000;

interface FloatingAddress {
  readonly address: string;
  readonly site: Site | undefined;
  /** These nodes may hold it. */
  readonly nodes: readonly NodeFacts[];
  readonly mode: AddressOverview['mode'];
  readonly services: readonly ServiceFacts[];
  readonly reports: readonly (ReportedAddress & { readonly node: NodeFacts })[];
  /** These nodes say that they hold it. */
  readonly holders: readonly NodeFacts[];
  /** The holders, and the nodes without a report whose heartbeats others hear. */
  readonly knownHolders: readonly NodeFacts[];
}

/** Each site elects its own holder, unless a service of the address is not confined to one of them. */
function splitBySite(users: readonly ServiceFacts[]) {
  const siteOf = ({ labels }: ServiceFacts) => readLabel('shoal.site', labels);
  const keys = new Set(users.map((one) => siteOf(one)?.key));
  if (keys.size !== 1 || keys.has(undefined)) return [{ site: undefined, services: users }];
  const groups = groupBy(users, (one) => foldSiteValue(siteOf(one)?.value ?? ''));
  return Array.from(groups.values(), (services) => ({ site: siteOf(services[0]), services }));
}

/** @param others Addresses to include although no service has them. */
function gather(facts: Facts, others: Iterable<string> = []): FloatingAddress[] {
  const uses = facts.services.flatMap((service) =>
    (service.ports.length > 0 ? (readLabel('shoal.address', service.labels) ?? []) : []).map(
      (address) => ({ address, service }),
    ),
  );
  const reported = groupBy(
    facts.nodes.flatMap((node) => (node.report?.addresses ?? []).map((one) => ({ ...one, node }))),
    ({ address }) => address,
  );
  const byAddress = groupBy(uses, ({ address }) => address);
  return [...new Set([...byAddress.keys(), ...others])].flatMap((address) =>
    splitBySite(byAddress.get(address)?.map(({ service }) => service) ?? []).map(
      ({ site, services }) => {
        const nodes = listSiteNodes(facts, site);
        const members = new Set(nodes);
        const reports = reported.get(address)?.filter(({ node }) => members.has(node)) ?? [];
        const holders = reports.flatMap(({ state, node }) => (state === 'holder' ? node : []));
        const heard = new Set(reports.map(({ holder }) => holder));
        return {
          address,
          site,
          nodes,
          reports,
          holders,
          mode: readLabel('shoal.address.mode', services[0]?.labels ?? {}),
          services,
          knownHolders: [...holders, ...nodes.filter(({ id, report }) => !report && heard.has(id))],
        };
      },
    ),
  );
}

const inState = ({ reports }: FloatingAddress, wanted: string) =>
  reports.flatMap(({ state, node }) => (state === wanted ? node : []));

const namesOf = (all: readonly { name: string }[]) =>
  all.map(({ name }) => name).sort(compareNames);

export function describeAddresses(facts: Facts): AddressOverview[] {
  const networksOf = new Map<string, Set<string>>();
  for (const { spec, routes = [] } of facts.routedNetworks ?? [])
    for (const { address } of routes)
      if (address !== undefined)
        networksOf.getOrInsertComputed(address, () => new Set()).add(spec.name);
  return gather(facts, networksOf.keys())
    .map((one) => ({
      address: one.address,
      mode: one.mode,
      services: namesOf(one.services),
      ...(networksOf.has(one.address) && { networks: [...(networksOf.get(one.address) ?? [])] }),
      holders: namesOf(one.knownHolders),
      standbys: namesOf(inState(one, 'standby')),
      formerHolders: namesOf(inState(one, 'former')),
    }))
    .sort((a, b) => compareNames(a.address, b.address));
}

type Fields = FloatingAddress & Pick<RuleContext, 'isPublic'>;

/** A reader without a login gets no label value, so the address is then named by its services. */
const owners = ({ services }: FloatingAddress) => listWords(namesOf(services));
const subject = (f: Fields) => `${f.isPublic ? 'a floating address' : f.address} of ${owners(f)}`;
const change = ({ services }: Fields) =>
  `set another with 'shoal service update --label-add shoal.address=ADDRESS ${services[0]?.name}'`;

const OBSTACLES: Readonly<Record<string, string>> = {
  no_link: 'no Ethernet link has the address in its subnet',
  no_carrier: 'the link of its subnet is down',
  reserved: 'it is the first or last address of its subnet',
  on_link: 'a routed address must be outside the subnets of the links',
  error: 'the address could not be set up',
};

function explainObstacles({ isPublic, reports }: Fields): string[] {
  const unable = reports.filter(({ obstacle }) => obstacle !== undefined);
  const groups = groupBy(unable, ({ obstacle = '', error }) =>
    error === undefined || isPublic ? (OBSTACLES[obstacle] ?? obstacle) : error,
  );
  return Array.from(groups, ([why, all]) => `${listNodes(all.map(({ node }) => node))}: ${why}`);
}

const createProblem = defineProblems({
  'address_conflict/site': (f: Fields & { stranger: NodeFacts }) => ({
    text: `no node can claim ${subject(f)}: ${f.stranger.name} holds it for another site on the same LAN`,
    remedy: `separate the sites' LANs, or ${change(f)}`,
  }),
  address_conflict: (f: Fields & { isOwn: boolean; mac: string | undefined }) => ({
    text: `no node can claim ${subject(f)}: ${f.isOwn ? 'a node has it as its own address' : `${f.isPublic ? 'another host' : `the host with the MAC ${f.mac}`} answers for it`}`,
    remedy: `remove the address from that host, so that a node can claim it; or ${change(f)}`,
  }),
  'address_unheld/unable': (f: Fields) => ({
    text: `no node can hold ${subject(f)}`,
    evidence: explainObstacles(f),
    remedy: `${change(f)}, ${f.mode === 'link' ? "from the subnet of the nodes' link; or announce this one by BGP, with shoal.address.mode=routed" : "outside the nodes' subnets; or remove shoal.address.mode"}`,
  }),
  'address_unheld/unfit': (f: Fields) => ({
    text: `no node holds ${subject(f)}`,
    evidence: explainObstacles(f),
    remedy: `${f.mode === 'routed' ? 'a node must not be drained, and must reach a task: ' : ''}see 'shoal node ls' and 'shoal service ps ${f.services[0]?.name}'`,
    causes: conditionsOf('service', f.services),
  }),
  address_unserved: (
    f: Fields & { holder: NodeFacts; servedCount: number; running: ServiceFacts[] },
  ) => ({
    text: `${f.holder.name} holds ${subject(f)} but cannot serve ${f.servedCount === 0 ? 'it' : 'all of its services'}, and no healthier node can take over`,
    remedy: `run 'shoal doctor' on ${f.holder.name}: the node that holds the address must receive traffic on its interface, have the ports open, and reach a task`,
    causes: conditionsOf('service', f.running),
  }),
  address_split: (f: Fields & { first: NodeFacts; second: NodeFacts }) => ({
    text: `${listNodes(f.holders)} each hold ${subject(f)}: they do not receive each other's heartbeats on the LAN`,
    remedy:
      'connect their links, and let the switches pass broadcasts of EtherType 0x88b5; if the links are separate networks with the same subnet, use shoal.address.mode=routed',
    causes: [linkBetween(f.first.id, f.second.id)],
  }),
  address_no_standby: (f: Fields) => ({
    text: `only ${listNodes(f.holders)} can hold ${subject(f)}, so it cannot fail over`,
    evidence: explainObstacles(f),
    remedy: 'connect another node to that subnet',
    causes: conditionsOf('node', f.nodes),
  }),
});

/** A node that was not asked, or that forwards without its agent, may hold the address. */
const knowsAllNodes = ({ nodes }: FloatingAddress, { scope }: RuleContext) =>
  scope === 'swarm' &&
  nodes.every(({ report, state, isForwarding }) => report || (state === 'down' && !isForwarding));

const findConflicts = ({ reports }: FloatingAddress) =>
  reports.filter(({ obstacle, foreignMac }) => obstacle === 'own_address' || foreignMac);

/** Returns a node of another site whose heartbeats for the address reach this one. */
const findStranger = ({ nodes, reports }: FloatingAddress, { nodeById }: RuleContext) =>
  reports.map(({ holder = '' }) => nodeById.get(holder)).find((one) => one && !nodes.includes(one));

const addressRule =
  (check: (one: Fields, context: RuleContext) => DetectedProblem | undefined): Rule =>
  (context) =>
    gather(context).map((one) => {
      const found = check({ ...one, isPublic: context.isPublic }, context);
      const name = context.isPublic
        ? owners(one)
        : one.address + (one.site ? ` at ${one.site.value}` : '');
      return found && { object: { kind: 'address', name }, durationMsMin: SETTLE_MS, ...found };
    });

export const ADDRESS_RULES: Rules = {
  address_conflict: addressRule((one, context) => {
    const stranger = findStranger(one, context);
    if (stranger !== undefined)
      return { ...createProblem('address_conflict/site', { ...one, stranger }), nodes: one.nodes };
    const found = findConflicts(one);
    if (found.length === 0) return undefined;
    const mac = found.find(({ foreignMac }) => foreignMac)?.foreignMac;
    const isOwn = found.some(({ obstacle }) => obstacle === 'own_address');
    const nodes = found.map(({ node }) => node);
    return {
      ...createProblem('address_conflict', { ...one, isOwn, mac }),
      nodes,
      durationMsMin: 0,
    };
  }),

  address_unheld: addressRule((one, context) => {
    if (one.knownHolders.length > 0 || findConflicts(one).length > 0) return undefined;
    if (!knowsAllNodes(one, context) || findStranger(one, context)) return undefined;
    // A site without a running node has a problem of its own.
    if (one.nodes.every(({ state }) => state === 'down')) return undefined;
    if (one.reports.length > 0 && one.reports.every(({ state }) => state === 'unable'))
      return { ...createProblem('address_unheld/unable', one), durationMsMin: 0 };
    if (one.services.every(({ desired }) => desired === 0)) return undefined;
    return createProblem('address_unheld/unfit', one);
  }),

  /** Services without a running task, or whose tasks do not listen, have problems of their own. */
  address_unserved: addressRule((one, context) => {
    const [holder] = one.knownHolders;
    const counts = one.reports.flatMap(({ servedCount }) => servedCount ?? []);
    if (one.mode === 'routed' || holder === undefined || counts.length === 0) return undefined;
    const notListening = groupNonListeningTasks(context);
    const running = one.services.filter(
      ({ name, tasks }) =>
        !notListening.has(name) && tasks.some(({ status }) => status.state === 'running'),
    );
    const servedCount = Math.max(...counts);
    if (servedCount >= running.length) return undefined;
    return {
      ...createProblem('address_unserved', { ...one, holder, servedCount, running }),
      nodes: [holder],
    };
  }),

  address_split: addressRule((one) => {
    const [first, second] = one.holders;
    if (one.mode === 'routed' || first === undefined || second === undefined) return undefined;
    return { ...createProblem('address_split', { ...one, first, second }), nodes: one.holders };
  }),

  address_no_standby: addressRule((one, context) => {
    const able = one.reports.filter(({ state }) => state !== 'unable');
    if (one.mode === 'routed' || one.holders.length !== 1 || able.length !== 1) return undefined;
    if (one.nodes.length < 2 || !knowsAllNodes(one, context)) return undefined;
    return {
      ...createProblem('address_no_standby', one),
      nodes: one.holders,
    };
  }),
};
