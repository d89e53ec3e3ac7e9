/** Finds the fleets in the swarm's objects. The CLI, the status page and the list of problems all show this result. */
import { groupBy } from '../../base/collections.ts';
import { compareNames } from '../../base/compare-names.ts';
import { readLabel } from '../labels.ts';
import { describeChange, hasReleaseFailed, type StackRow } from '../releases.ts';
import { NAMESPACE_LABEL, type ServiceObject } from '../service-model.ts';
import { foldSiteValue } from '../sites.ts';
import {
  type Fleet,
  type FleetRelease,
  type FleetSite,
  findUsualRelease,
  holdsFleet,
  isUsualSite,
  SITE_STATES,
} from './fleet.ts';
import {
  canTakeTasks,
  describeInstance,
  type SiteNode,
  type TaskSource,
} from './instance-state.ts';
import { nameInstance } from './names.ts';

/** A manager has this interface. */
export interface FleetSource extends TaskSource {
  nodes(): readonly SiteNode[];
  /** @param stack The services of other stacks may be left out. */
  services(stack?: string): readonly ServiceObject[];
  stacks(): readonly StackRow[];
}

export interface FleetQuery {
  readonly nowMs: number;
  /** Only this fleet. */
  readonly name?: string | undefined;
  /** With `name`: lists the values of this node label as absent sites, if the fleet has no instance yet. */
  readonly key?: string | undefined;
  /** Only this site. */
  readonly site?: string | undefined;
  /** Returns when an offline node was lost, if that is known more exactly than by its last change. */
  findLossMs?(nodeId: string): number | undefined;
}

const FAILURE_SHOWN_MS = 3_600_000;
const CRASH_SHOWN_MS = 600_000;

const siteOf = (service: ServiceObject | undefined) =>
  service && readLabel('shoal.site', service.spec.labels);

/** Sorted by name. */
export function listFleets(source: FleetSource, query: FleetQuery): Fleet[] {
  const names = new Map<string, string | undefined>();
  // A rollout asks for each of its sites many times.
  const instance = query.name && query.key && query.site && nameInstance(query.name, query.site);
  const members = source.services(instance || undefined).filter((one) => {
    const { 'shoal.fleet': name, [NAMESPACE_LABEL]: stack } = one.spec.labels;
    if (!name || (query.name ?? name) !== name) return false;
    // Commands act on an instance's whole stack, so a stray label must not make one.
    const instanceOf = () => {
      const site = siteOf(one);
      return site && nameInstance(name, site.value);
    };
    return (
      stack !== undefined &&
      stack === names.getOrInsertComputed(`${name} ${one.spec.labels['shoal.site']}`, instanceOf)
    );
  });
  const fleets: Map<string, ServiceObject[]> = groupBy(
    members,
    ({ spec }) => spec.labels['shoal.fleet'] ?? '',
  );
  if (query.name !== undefined) fleets.getOrInsertComputed(query.name, () => []);
  if (fleets.size === 0) return [];
  const rows = new Map(source.stacks().map((row) => [row.name, row]));
  return [...fleets]
    .flatMap(([name, services]) => {
      const key = siteOf(services[0])?.key ?? query.key;
      return key === undefined ? [] : describeFleet(source, { name, key, services, rows }, query);
    })
    .sort((a, b) => compareNames(a.name, b.name));
}

interface Members {
  readonly name: string;
  readonly key: string;
  readonly services: readonly ServiceObject[];
  readonly rows: ReadonlyMap<string, StackRow>;
}

function describeFleet(source: FleetSource, members: Members, query: FleetQuery): Fleet {
  const { name, key, rows } = members;
  const valueAt = ({ spec: { labels } }: SiteNode) =>
    (Object.hasOwn(labels, key) && labels[key]) || '';
  const nodes = groupBy(
    source.nodes().filter(({ hasLeft }) => !hasLeft),
    (node) => foldSiteValue(valueAt(node)),
  );
  const instances = groupBy(members.services, (one) => foldSiteValue(siteOf(one)?.value ?? ''));
  const wanted =
    query.site === undefined ? [...nodes.keys(), ...instances.keys()] : [foldSiteValue(query.site)];
  const found = [...new Set(wanted)].flatMap((folded): FleetSite | [] => {
    const [own, services] = [nodes.get(folded) ?? [], instances.get(folded) ?? []];
    const site = own[0] ? valueAt(own[0]) : siteOf(services[0])?.value;
    if (!site) return [];
    const stack = services[0]?.spec.labels[NAMESPACE_LABEL];
    const { releases = [], version = 0 } = rows.get(stack ?? '') ?? {};
    const state =
      stack === undefined
        ? { state: 'absent' as const, isModified: false, awaitsNodes: !own.some(canTakeTasks) }
        : { stack, ...describeInstance(source, { nodes: own, services, releases }) };
    return { site, ...state, ...describeNodes(own, name, query), version };
  });
  const newest = found.reduce((most, { release = 0 }) => Math.max(most, release), 0);
  const sites = found.map((one) => {
    const { crash, state } = one;
    if (state === 'serving' && crash && query.nowMs - crash.atMs < CRASH_SHOWN_MS)
      return { ...one, detail: `restarted after a crash: ${crash.text}` };
    // A site that serves what the others do is no exception, once its failure is no longer news.
    const { detail: _, ...rest } = one;
    const isOver =
      one.servingSinceMs !== undefined &&
      one.failure !== undefined &&
      (one.release ?? 0) >= newest &&
      query.nowMs - one.failure.atMs > FAILURE_SHOWN_MS;
    return isOver ? { ...rest, state: 'serving' as const } : one;
  });
  const releases = listReleases(sites, rows);
  const usual = findUsualRelease({ releases });
  const rank = (one: FleetSite) => SITE_STATES.indexOf(one.state) + Number(isUsualSite(one, usual));
  sites.sort((a, b) => rank(a) - rank(b) || compareNames(a.site, b.site));
  return { name, key, nowMs: query.nowMs, sites, releases };
}

function describeNodes(nodes: readonly SiteNode[], fleet: string, { findLossMs }: FleetQuery) {
  const names = (some: readonly SiteNode[]) =>
    some.map(({ description }) => description.hostname).sort(compareNames);
  const offline = nodes.filter(({ state }) => state !== 'ready');
  const lossesMs = offline.map(({ id, updatedAtMs }) => findLossMs?.(id) ?? updatedAtMs);
  return {
    isHeld: nodes.some(({ spec }) => holdsFleet(spec.labels, fleet)),
    nodes: names(nodes),
    offlineNodes: names(offline),
    ...(offline.length > 0 && { offlineSinceMs: Math.max(...lossesMs) }),
  };
}

function listReleases(sites: readonly FleetSite[], rows: Members['rows']): FleetRelease[] {
  const running = groupBy(sites, ({ release }) => release);
  const made = sites
    .flatMap(({ stack = '' }) =>
      (rows.get(stack)?.releases ?? []).map((release, at, all) => {
        const next = all[at + 1];
        return { stack, release, undoneBy: next?.origin.kind === 'rollback' ? next : undefined };
      }),
    )
    .filter(({ release }) => release.origin.fleetRelease !== undefined)
    .sort((a, b) => a.release.atMs - b.release.atMs);
  return Array.from(
    groupBy(made, ({ release }) => release.origin.fleetRelease ?? 0),
    ([number, all]): FleetRelease => {
      const [{ stack, release: first }] = all;
      const causes = all.flatMap(
        ({ release, undoneBy }) => (hasReleaseFailed(release) ? release : undoneBy)?.cause ?? [],
      );
      const [cause] = causes.slice(-1);
      // A release that has failed or was interrupted has only the services that were written until then.
      const { services, outcome } =
        all.find(({ release }) => release.outcome === 'succeeded')?.release ?? first;
      const count = running.get(number)?.length ?? 0;
      const isUndone =
        count === 0 &&
        all.some(
          ({ undoneBy, release }) => undoneBy !== undefined || release.outcome === 'rolled-back',
        );
      return {
        number,
        atMs: first.atMs,
        ...(first.origin.by && { by: first.origin.by }),
        sites: count,
        outcome: chooseOutcome(outcome, isUndone, cause !== undefined),
        ...(cause && { cause }),
        changes: first.changes.map((one) =>
          describeChange({ ...one, service: one.service.slice(stack.length + 1) }),
        ),
        images: [...new Set(services.map(({ spec }) => spec.task.container.image))],
      };
    },
  ).sort((a, b) => a.number - b.number);
}

/** @param best The outcome at a site where the release has succeeded, if there is one. */
function chooseOutcome(
  best: FleetRelease['outcome'],
  isUndone: boolean,
  hasFailed: boolean,
): FleetRelease['outcome'] {
  if (isUndone) return hasFailed ? 'rolled-back' : 'withdrawn';
  return hasFailed && best === 'succeeded' ? 'partly-failed' : best;
}
