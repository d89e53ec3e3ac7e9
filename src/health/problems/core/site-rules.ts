/**
 * An offline site is one problem, which takes in those of its nodes and of its fleets' services. Fleets are made for
 * sites that come and go, so it is a note, unless something else depends on those nodes.
 */
import { groupBy } from '../../../base/collections.ts';
import { isManagedProxy } from '../../../model/https/http-routes.ts';
import { type Condition, type DetectedProblem, severityOf } from '../../../model/problem-codes.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import { formatSite } from '../../../model/sites.ts';
import { isLive } from '../../../model/task-predicates.ts';
import type { NodeFacts, ServiceFacts } from './facts.ts';
import { TOGETHER_MS } from './node-rules.ts';
import type { OfflineSite } from './offline-sites.ts';
import { conditionsOf, exactly, isManager, type Rule, type RuleContext, SWARM } from './rule.ts';
import { byName, listNodes, listWords } from './words.ts';

interface Outage {
  readonly nodes: readonly NodeFacts[];
  readonly services: readonly ServiceFacts[];
}

const listStacks = ({ services }: Outage) =>
  listWords(services.flatMap(({ labels }) => labels[NAMESPACE_LABEL] ?? []));

const linksOf = ({ nodes, services }: Outage) => ({
  causes: conditionsOf('lost', nodes),
  explains: [...conditionsOf('node', nodes), ...conditionsOf('service', services)],
});

const createProblem = defineProblems({
  /** `others` are the services outside fleets that have tasks there. */
  site_offline(f: OfflineSite & { isPublic: boolean; others: readonly string[] }) {
    const managers = f.nodes.filter(isManager);
    const reasons = [
      managers.length > 0 ? `the swarm lacks its manager ${listNodes(managers)}` : [],
      f.others.length > 0 ? `it also runs ${listWords(f.others)}, outside any fleet` : [],
    ].flat();
    return {
      severity: reasons.length > 0 ? 'failure' : 'note',
      object: { kind: 'site', name: f.isPublic ? listStacks(f) : formatSite(f) },
      text: `${f.isPublic ? `the site of ${listStacks(f)}` : `site ${f.value}`} is offline: ${listNodes(f.nodes)} ${f.nodes.length > 1 ? 'are' : 'is'} down or cut off`,
      evidence: [
        ...reasons,
        `if only its link is down, it still serves ${listStacks(f)}; it gets new releases on its return`,
      ],
      remedy: "unless that is expected, check the site's power and uplink",
      ...linksOf(f),
    };
  },
  'site_offline/most': (f: Outage & { count: number; total: number }) => ({
    severity: 'failure',
    object: SWARM,
    text: `${f.count} of ${f.total} sites went offline together`,
    evidence: [`${listNodes(f.nodes)} are down or cut off`],
    remedy: `check the managers' own uplink and firewall, then run 'shoal doctor' on ${f.nodes.toSorted(byName)[0]?.name}`,
    ...linksOf(f),
  }),
});

/** Returns the sites that were lost together, if they are most of all. That points to the managers' side. */
function findCommonOutage(sites: readonly OfflineSite[]): readonly OfflineSite[] {
  const dated = sites
    .flatMap((site) => (site.sinceMs === undefined ? [] : { site, atMs: site.sinceMs }))
    .sort((a, b) => a.atMs - b.atMs);
  let run = 0;
  const runs = groupBy(
    dated.map(({ site, atMs }, at) => {
      if (atMs - (dated[at - 1]?.atMs ?? atMs) > TOGETHER_MS) run++;
      return { site, run };
    }),
    (one) => one.run,
  );
  const most = runs
    .values()
    .find((all) => all.length > 1 && 2 * all.length > all[0].site.siteCount);
  return most?.map(({ site }) => site) ?? [];
}

/** Returns the services outside fleets that have live tasks on each node. */
function groupOthers({ services }: RuleContext) {
  const tasks = services
    .filter(({ labels }) => !labels['shoal.fleet'] && !isManagedProxy(labels))
    .flatMap((service) => service.tasks.filter(isLive));
  return groupBy(tasks, ({ nodeId }): string => nodeId ?? '');
}

/** Says which effects follow from any outage of a site. The proxy on its nodes serves nobody else. */
function describeExpected({ services }: Outage, proxies: ReadonlySet<string>) {
  const names = new Set(services.map(({ name }) => name));
  const conditions = new Set<Condition>(conditionsOf('service', services));
  const isExpected = (effect: DetectedProblem) => {
    const { object, causes = [] } = effect;
    if (object?.kind !== 'service')
      return object?.kind === 'path' || causes.some((one) => conditions.has(one));
    return names.has(object.name) || (proxies.has(object.name) && severityOf(effect) !== 'failure');
  };
  return { services: [...names], isExpected };
}

export const offlineSites: Rule = (context) => {
  if (context.offlineSites.length === 0) return [];
  const others = groupOthers(context);
  const proxies = new Set(
    context.services.flatMap(({ name, labels }) => (isManagedProxy(labels) ? name : [])),
  );
  const complete = (problem: DetectedProblem, outage: Outage, sinceMs: number | undefined) => ({
    ...problem,
    nodes: outage.nodes,
    since: exactly(context, sinceMs),
    absorbs: describeExpected(outage, proxies),
  });
  return [...groupBy(context.offlineSites, ({ key }) => key).values()].flatMap((sites) => {
    const common = new Set(findCommonOutage(sites));
    const single = sites
      .filter((site) => !common.has(site))
      .map((site) => {
        const tasks = site.nodes.flatMap(({ id }) => others.get(id) ?? []);
        const fields = { isPublic: context.isPublic, others: tasks.map((one) => one.serviceName) };
        return complete(createProblem('site_offline', { ...site, ...fields }), site, site.sinceMs);
      });
    const [first] = common;
    if (first === undefined) return single;
    const outage = {
      nodes: [...common].flatMap(({ nodes }) => nodes),
      services: [...common].flatMap(({ services }) => services),
    };
    const counts = { count: common.size, total: first.siteCount };
    const problem = createProblem('site_offline/most', { ...outage, ...counts });
    return [complete(problem, outage, first.sinceMs), ...single];
  });
};
