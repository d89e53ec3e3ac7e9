import type { SwarmParts, SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { FULL_VERSION } from '../../../base/io/build-info.ts';
import { SWARM_ADDRESSES_MAX } from '../../../model/floating-addresses.ts';
import { type DetectedProblem, severityOf } from '../../../model/problem-codes.ts';
import { encodeUplinks } from '../../../model/uplinks.ts';
import { reportDependencies } from '../core/dependencies.ts';
import {
  type Age,
  LISTED_MAX,
  listUnreachedServices,
  NOTICE_CHARS_MAX,
  type NodeReport,
  REPORTED_NOTICES_MAX,
  REPORTED_PATHS_MAX,
  REPORTED_PORTS_MAX,
  type ReportedFault,
  type ReportedPath,
  reportOutcomes,
  reportPort,
} from '../index.ts';
import { DiskWatch } from './disk-watch.ts';
import { findHostLimits } from './host-limits.ts';
import { checkOwnLink, findHostProblems } from './host-problems.ts';
import { ListenWatch } from './listen-watch.ts';
import { OomWatch } from './oom-watch.ts';
import { gatherOutcomes } from './outcomes.ts';
import type { ReportSources } from './sources.ts';
import { findStaleAddresses } from './stale-address-watch.ts';
import { SwarmProblems } from './swarm-problems.ts';

/** What a node notices this soon after its start may be older than the node's memory. */
const STARTING_MS = 15_000;

const createWatches = (swarm: SwarmParts) => ({
  problems: new SwarmProblems(swarm),
  tasks: new ListenWatch(),
  udpTasks: new ListenWatch(({ ports }) => ports?.udp?.map((port) => [port]) ?? [], {
    protocol: 'udp',
  }),
  memory: new OomWatch(),
});

/** Collects the health information that only this node has, for problem detection. */
export class NodeReporter {
  readonly #sources: ReportSources;
  readonly #disks: DiskWatch;
  readonly #watches = new WeakMap<SwarmParts, ReturnType<typeof createWatches>>();

  constructor(sources: ReportSources) {
    this.#sources = sources;
    const { config, engine, node } = sources;
    this.#disks = new DiskWatch({
      dataDir: config.dataDir,
      engine: () => (engine?.isUnreachable === false ? engine.storage : undefined),
      tasks: () => node.active?.assignments.tasks ?? [],
    });
  }

  /** @param isBrief The report leaves out the ordinary paths and the counters, so that its size does not grow with the swarm. */
  async report(isBrief: boolean): Promise<NodeReport> {
    const sources = this.#sources;
    const swarm = sources.node.active;
    const watches = swarm && this.#watches.getOrInsertComputed(swarm, () => createWatches(swarm));
    const [ofHost, links = [], ofFeatures, gathered = []] = await Promise.all([
      findHostProblems(
        sources,
        this.#disks,
        watches?.problems.measureFlushMs(sources.config.dataDir),
      ),
      swarm?.ownLinks.list().catch(() => undefined),
      Promise.all(swarm?.features.flatMap((feature) => feature.report?.() ?? []) ?? []),
      swarm && gatherOutcomes(swarm),
      watches?.problems.refresh(),
    ]);
    const common = { version: FULL_VERSION, faults: reportFaults(sources) };
    if (swarm === undefined || watches === undefined) {
      const none = { paths: [], ports: [], deafTasks: [], failingTasks: [] };
      return { ...common, ...none, notices: toNotices(ofHost) };
    }
    const limits = await findHostLimits(swarm, sources.config.dataPathDriver);
    const { ports } = swarm.ingress.stats();
    const { addresses } = swarm.data.facts;
    const outcomes = reportOutcomes([
      ...gathered,
      ...ofFeatures.flatMap((part) => part.outcomes ?? []),
    ]);
    const ofSwarm = watches.problems.find(ports);
    const { link } = links.find(({ address }) => address === swarm.underlay.address) ?? {};
    const unboundUdpTasks = watches.udpTasks.find(swarm, new Set());
    const addressless = new Set(
      ports.flatMap((port) => (port.open && port.openAt.length === 0 ? port.serviceName : [])),
    );
    const oneWayLinks = swarm.manager?.oneWayLinks().slice(0, LISTED_MAX) ?? [];
    const failingTasks = swarm.attachments
      .list()
      .flatMap(({ assigned }) => (assigned?.isFailing && assigned.service?.taskId) || []);
    return {
      ...common,
      ...ofFeatures.reduce((all, part) => Object.assign(all, part), {}),
      notices: toNotices([
        ...links.flatMap((one) =>
          checkOwnLink(one, swarm.uplinks?.report, swarm.manager !== undefined),
        ),
        ...mergePausedWrites(ofHost, ofSwarm),
        ...limits,
        ...ofFeatures.flatMap(({ notices = [] }) => notices),
      ]),
      cutOff: reportCutOff(swarm),
      ...(oneWayLinks.length > 0 && { oneWayLinks }),
      ...(swarm.manager?.isUnreachedByWorkers() && { isUnreachedByWorkers: true }),
      ...(swarm.uplinks && { uplinks: encodeUplinks(swarm.uplinks.report.uplinks) }),
      link: link && {
        name: link.name,
        mtuBytes: link.mtuBytes,
        startMtuBytes: swarm.underlay.mtuBytes,
      },
      outcomes,
      deafTasks: watches.tasks.find(swarm, listUnreachedServices(outcomes, ports)),
      ...(unboundUdpTasks.length > 0 && { unboundUdpTasks }),
      ...(addressless.size > 0 && { addresslessServices: [...addressless].slice(0, LISTED_MAX) }),
      dependencies: reportDependencies(
        swarm.assignments.services,
        gathered,
        ofFeatures.flatMap((part) => part.dependencies ?? []),
      ),
      staleAddresses: findStaleAddresses(swarm),
      failingTasks: [...new Set(failingTasks)].slice(0, LISTED_MAX),
      oomKills: watches.memory.find(swarm),
      paths: reportPaths(swarm, isBrief),
      ...(addresses.length > 0 && { addresses: addresses.slice(0, SWARM_ADDRESSES_MAX) }),
      ports: (isBrief ? [] : ports)
        .toSorted((a, b) => b.accepted - a.accepted)
        .slice(0, REPORTED_PORTS_MAX)
        .map(reportPort),
    };
  }
}

/** A manager's paused writes and its full disks are one problem, which still names the largest consumer. */
function mergePausedWrites(
  ofHost: readonly DetectedProblem[],
  ofSwarm: readonly DetectedProblem[],
): DetectedProblem[] {
  const isDisk = ({ code }: DetectedProblem) => code === 'disk_full';
  const paused = ofSwarm.find(isDisk);
  if (paused === undefined) return [...ofHost, ...ofSwarm];
  const text = [paused, ...ofHost.filter(isDisk)].map((one) => one.text).join('; ');
  return [{ ...paused, text }, ...[...ofHost, ...ofSwarm].filter((one) => !isDisk(one))];
}

const toNotices = (problems: readonly DetectedProblem[]): DetectedProblem[] =>
  problems.slice(0, REPORTED_NOTICES_MAX).map((problem) => ({
    ...problem,
    // A manager takes a code that it does not know for a warning.
    ...(severityOf(problem) === 'note' && { severity: 'note' }),
    text: problem.text.slice(0, NOTICE_CHARS_MAX),
    remedy: problem.remedy.slice(0, NOTICE_CHARS_MAX) || "read the agent's log on that node",
  }));

function reportCutOff(swarm: SwarmView<'session' | 'timeline'>): NodeReport['cutOff'] {
  const { manager, session, timeline } = swarm;
  if (manager ? !manager.isCutOff && session.connected : session.hasQuorum) return undefined;
  const { quorumLostMs, startMs } = timeline;
  const ageMs = performance.now() - (quorumLostMs ?? startMs);
  return {
    // A manager that is cut off may still have a session with another one.
    since: session.hasQuorum ? undefined : { ageMs, isFirstSeen: quorumLostMs === undefined },
    error: manager?.isCutOff ? undefined : session.problem?.slice(0, NOTICE_CHARS_MAX),
  };
}

/** A fault that flaps counts as active between its first and its last moment. */
function reportFaults({ faults }: ReportSources): ReportedFault[] {
  const passedMs = performance.now() - (faults?.atMs ?? 0);
  return (faults?.parts ?? []).flatMap(({ fault, state, leftMs: reportedMs }) => {
    const { id, text, by, effect, planes, forMs } = fault;
    const leftMs = reportedMs - passedMs;
    if (state === 'prepared' || leftMs <= 0 || leftMs > forMs) return [];
    const amount = 'share' in effect ? effect.share : 'ms' in effect ? effect.ms : undefined;
    return { id, text, by, kind: effect.kind, amount, planes, ageMs: forMs - leftMs, leftMs };
  });
}

function reportPaths(
  { paths, timeline }: SwarmView<'paths' | 'timeline'>,
  isBrief: boolean,
): ReportedPath[] {
  const nowMs = performance.now();
  const toAge = (ageMs: number): Age => ({
    ageMs: Math.max(0, Math.round(ageMs)),
    ...(nowMs - ageMs - timeline.startMs < STARTING_MS && { isFirstSeen: true }),
  });
  const all = paths.list().map((path): ReportedPath => {
    const { node, state, transport, cause, via, rttMs, loss, mtuBytes, changedAt } = path;
    const { lossySinceMs, slowSinceMs, usualRttMs = 0 } = paths.trendOf(node) ?? {};
    return {
      node,
      state,
      transport,
      cause,
      via,
      rttMs,
      loss,
      mtuBytes,
      since: toAge(Date.now() - Date.parse(changedAt)),
      lossy: lossySinceMs === undefined ? undefined : toAge(nowMs - lossySinceMs),
      slow: slowSinceMs === undefined ? undefined : { ...toAge(nowMs - slowSinceMs), usualRttMs },
    };
  });
  const isOrdinary = ({ cause, lossy, slow }: ReportedPath) => cause === 'none' && !lossy && !slow;
  const notable = all.filter((path) => !isOrdinary(path));
  return [...notable, ...(isBrief ? [] : all.filter(isOrdinary))].slice(0, REPORTED_PATHS_MAX);
}
