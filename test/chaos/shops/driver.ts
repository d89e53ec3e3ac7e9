/** Performs a step: runs its operation, injects its faults at their moment, and compares the reports with the answers. */
import { setTimeout as delay } from 'node:timers/promises';
import { until, WaitTimeout } from '../../support/until.ts';
import { listExcuses } from './checkers/outages.ts';
import { checkClaim } from './checkers/truth.ts';
import { type FaultContext, findFault, listAffected } from './faults.ts';
import type { Log } from './logs.ts';
import {
  CONSOLE,
  NEIGHBOURS,
  NODES,
  type NodeName,
  PROBE_EVERY_MS,
  PROBES,
  type ServiceName,
  SHOPS,
  type Site,
  STORES,
  siteOf,
} from './names.ts';
import { LINK_BYTES_PER_SECOND } from './network.ts';
import { type Observations, overlaps, type Request, Stuck } from './observations.ts';
import { findOperation } from './operations.ts';
import { CLAIM_MS, type Operator } from './operator.ts';
import type { Step } from './step.ts';
import { readStore } from './stores.ts';
import type { World } from './world.ts';

const DOWN_MS_MAX = 90_000;
const SETTLE_MS_MAX = 240_000;
/** A broken release has run its course when nothing has changed for longer than a monitor period and a restart delay. */
const QUIET_MS = 15_000;
/** Reports may lag behind the tasks for this long. */
const REPORT_LAG_MS = 20_000;
/** Gossip and the session need a few kB a second, so this much can only be an image. */
const DOWNLOAD_BYTES = 2 * LINK_BYTES_PER_SECOND;
const DOWNLOAD_WINDOW_MS = 4_000;
const LIST_TASKS = 'docker ps -q -f label=com.docker.swarm.task.id';

export class Driver {
  readonly #world: World;
  readonly #seen: Observations;
  readonly #operator: Operator;
  readonly #log: Log;

  constructor(world: World, seen: Observations, operator: Operator, log: Log) {
    this.#world = world;
    this.#seen = seen;
    this.#operator = operator;
    this.#log = log;
  }

  /** @throws Stuck */
  async perform(step: Step): Promise<void> {
    const { service } = step;
    const context = { world: this.#world, seen: this.#seen, operator: this.#operator };
    const operate = await findOperation(step.operation).prepare(context, step);
    await this.#operateUnderFaults(step, operate);
    const isBroken = this.#operator.isBroken(service);
    const hasLostPower = step.faults.some((name) => findFault(name).kind === 'power');
    // A working version fails if its node reboots within the monitor period.
    const mayHaveFailed = step.when === 'switch' && hasLostPower;
    if (isBroken || mayHaveFailed) await this.#untilQuiet(service);
    if (isBroken || (mayHaveFailed && (await this.#hasFailed(service)))) {
      await this.#audit(service);
      await this.#operator.deploy(this.#operator.findGood(service));
    }
    await this.untilServed();
    await this.#audit(service);
    await this.#readStores();
  }

  /** Returns whether the update has ended as a failure. A rollback that does not end is not excused. */
  async #hasFailed(service: ServiceName): Promise<boolean> {
    const states = await this.#operator.readUpdateStates(service);
    return states.some((state) => state === 'rollback_completed' || state === 'paused');
  }

  async #readStores(): Promise<void> {
    for (const store of STORES) {
      const reading = await readStore(this.#world, this.#seen, store).catch((error: Error) => {
        throw new Stuck(`${store} cannot be read: ${error.message}`);
      });
      this.#seen.readings.push(reading);
      this.#log('steps', `${store} has ${reading.keys.size} keys`);
    }
  }

  /** Waits until all nodes are ready, each client gets its service's last good version, and the stores and managers work. @throws Stuck */
  async untilServed(): Promise<void> {
    const listMissing = async () => {
      const recent = this.#listSince(Date.now() - 6 * PROBE_EVERY_MS);
      const unserved = PROBES.filter(({ service, via }) => {
        const { version } = this.#operator.findGood(service);
        const own = recent.filter((one) => one.service === service && one.via === via);
        return own.length === 0 || own.some(({ answer }) => answer?.version !== version);
      });
      const apart = NEIGHBOURS.filter(({ node }) => {
        const last = this.#seen.visits.findLast(({ from }) => from === node);
        return last === undefined || last.error !== undefined;
      });
      const closed = STORES.filter((store) => {
        const last = this.#seen.writes.findLast((one) => one.store === store);
        return (last?.atMs ?? 0) < Date.now() - 6 * PROBE_EVERY_MS;
      });
      const ready = (await this.#operator.listNodes('ready')) ?? [];
      return [
        ...closed.map((store) => `${store} accepts no write`),
        ...apart.map(({ node, peer }) => `${node} does not reach ${peer}`),
        ...NODES.filter((node) => !ready.includes(node)).map((node) => `${node} is not ready`),
        ...unserved.map(({ service, via }) => `${service} on ${via} lacks its last good version`),
      ];
    };
    await this.#untilNone(SETTLE_MS_MAX, listMissing);
    await this.#untilNone(SETTLE_MS_MAX, () => this.#operator.listControlProblems());
    await this.#untilNone(DOWN_MS_MAX, () => this.#operator.listRefusals());
  }

  /** @throws Stuck */
  async #untilNone(timeoutMs: number, list: () => Promise<string[]>): Promise<void> {
    let last: string[] = [];
    const isEmpty = async () => {
      last = await list();
      return last.length === 0;
    };
    if (await holdsWithin(timeoutMs, isEmpty)) return;
    throw new Stuck(`after ${timeoutMs / 1000} s, ${last.join('; ')}`);
  }

  async #operateUnderFaults(step: Step, operate: () => Promise<void>): Promise<void> {
    let endFaults = step.when === 'before' ? await this.#beginFaults(step) : undefined;
    let hasEnded = false;
    const operation = operate().finally(() => {
      hasEnded = true;
    });
    if (endFaults === undefined && step.faults.length > 0) {
      await this.#untilMoment(step, () => hasEnded);
      await delay(step.after * 1000);
      endFaults = await this.#beginFaults(step);
    }
    if (step.faults.some((name) => findFault(name).end)) {
      // A node that was away from the start has missed the operation as soon as that has ended.
      await holdsWithin(step.for * 1000, () => step.when === 'before' && hasEnded);
      if (hasEnded) await this.#audit(step.service);
    }
    await endFaults?.();
    await operation;
  }

  /** If the moment never comes, as when an update stops before the victim, the faults follow the operation. */
  async #untilMoment(step: Step, hasEnded: () => boolean): Promise<void> {
    const { when, service } = step;
    const victim = this.#findVictim(step);
    const sinceMs = Date.now();
    const { version } = this.#seen.releases.at(-1) ?? {};
    const isSwitching = ({ via, answer }: Request) =>
      siteOf(via) === siteOf(victim) && (answer === undefined || answer.version === version);
    const isDownloading = this.#watchDownloads([siteOf(victim)]);
    const hasCome = () => {
      if (when === 'download') return isDownloading();
      if (when !== 'switch') return when === 'start';
      return this.#listSince(sinceMs).some((one) => one.service === service && isSwitching(one));
    };
    while (!hasCome() && !hasEnded()) await delay(50);
    if (!hasEnded()) return;
    if (when !== 'end') this.#log('steps', `the operation has ended before its ${when}`);
    // What the command has said must not be judged by the effects of the faults.
    await delay(CLAIM_MS);
  }

  /** `spared` is the node that has most recently answered with the service's last good version. */
  #findVictim({ victim, service }: Step): NodeName {
    if (victim !== 'spared') return victim;
    const { version } = this.#operator.findGood(service);
    const isSpared = ({ answer, ...request }: Request) =>
      request.service === service && answer?.version === version && answer.node !== CONSOLE;
    const node = this.#seen.requests.findLast(isSpared)?.answer?.node;
    if (node === undefined) throw new Stuck(`no node has answered with ${service} ${version}`);
    return node;
  }

  /** @returns The function that ends the faults. */
  async #beginFaults(step: Step): Promise<() => Promise<void>> {
    const { faults, when, apart } = step;
    const victim = this.#findVictim(step);
    const isDown = async () => (await this.#operator.listNodes('down'))?.includes(victim) ?? false;
    const untilDown = async () => void (await holdsWithin(DOWN_MS_MAX, isDown));
    const untilEmpty = async () => {
      const isEmpty = async () => (await this.#world.on(victim, LIST_TASKS)).trim() === '';
      if (!(await holdsWithin(DOWN_MS_MAX, isEmpty))) throw new Stuck(`${victim} keeps its tasks`);
    };
    const untilManaged = () => this.#untilNone(DOWN_MS_MAX, () => this.#operator.listRefusals());
    const context: FaultContext = {
      world: this.#world,
      operator: this.#operator,
      victim,
      untilDown,
      untilEmpty,
      untilManaged,
    };
    const endings: (() => Promise<void>)[] = [];
    for (const name of faults) {
      const fault = findFault(name);
      const { kind, lacksLan } = fault;
      const records = listAffected(fault, victim).flatMap((node) =>
        kind ? [{ kind, node, lacksLan, fromMs: Date.now(), untilMs: Infinity }] : [],
      );
      this.#seen.disturbances.push(...records);
      const end = async () => {
        await fault.end?.(context);
        for (const record of records) record.untilMs = Date.now();
        this.#log('steps', `${name} has ended`);
      };
      this.#log('steps', `${name} on ${victim}`);
      await fault.begin(context);
      this.#log('steps', `${name} has taken effect`);
      if (fault.end === undefined) await end();
      else endings.unshift(end);
      if (when === 'before' && fault.end && kind && kind !== 'tasks') await untilDown();
    }
    return async () => {
      for (const [index, end] of (apart > 0 ? endings.toReversed() : endings).entries()) {
        if (index > 0) await delay(apart * 1000);
        await end();
      }
    };
  }

  /** Returns a function that says whether one of the sites is receiving an image. It must be called regularly. */
  #watchDownloads(sites: readonly Site[]): () => boolean {
    let samples: { atMs: number; bytes: number }[] = [];
    return () => {
      const bytes = sites.reduce((sum, site) => sum + this.#world.countReceived(site), 0);
      const atMs = Date.now();
      samples = [...samples.filter((one) => one.atMs > atMs - DOWNLOAD_WINDOW_MS), { atMs, bytes }];
      return bytes - (samples[0]?.bytes ?? bytes) > DOWNLOAD_BYTES;
    };
  }

  /** Waits until all nodes are back, and neither the service's answers nor its images are changing. */
  async #untilQuiet(service: ServiceName): Promise<void> {
    const isDownloading = this.#watchDownloads(SHOPS);
    const known = new Set<string>();
    let changedMs = Date.now();
    await holdsWithin(SETTLE_MS_MAX, async () => {
      const count = known.size;
      for (const { via, answer, ...request } of this.#listSince(changedMs))
        if (request.service === service) known.add(`${via} ${answer?.instance}`);
      const ready = await this.#operator.listNodes('ready');
      if (
        isDownloading() ||
        this.#isRecovering(service) ||
        known.size > count ||
        ready?.length !== NODES.length
      )
        changedMs = Date.now();
      return Date.now() - changedMs > QUIET_MS;
    });
  }

  /** A failure that a fault still explains may outlast its excuse, which a repair would hide. */
  #isRecovering(service: ServiceName): boolean {
    const now = { fromMs: Date.now(), untilMs: Date.now() };
    return PROBES.filter((probe) => probe.service === service).some((probe) =>
      listExcuses(this.#seen, probe).some((excuse) => overlaps(excuse, now)),
    );
  }

  /** Reads the reports until they agree with the answers, and records the last reading. */
  async #audit(service: ServiceName): Promise<void> {
    for (const endMs = Date.now() + REPORT_LAG_MS; ;) {
      const isLast = Date.now() > endMs;
      const claims = await this.#operator.readClaims(service).catch((error: Error) => error);
      await delay(CLAIM_MS);
      if (claims instanceof Error) {
        if (isLast) throw new Stuck(`the reports on ${service} cannot be read: ${claims.message}`);
      } else if (isLast || claims.every((claim) => checkClaim(this.#seen, claim).length === 0)) {
        this.#log('steps', `the reports on ${service} have been read`);
        this.#seen.claims.push(...claims);
        return;
      }
    }
  }

  #listSince(sinceMs: number): Request[] {
    return this.#seen.requests.filter(({ untilMs }) => untilMs >= sinceMs);
  }
}

function holdsWithin(timeoutMs: number, holds: () => boolean | Promise<boolean>): Promise<boolean> {
  return until('the condition holds', { timeoutMs, pollMs: 500 }, holds).catch((error) => {
    if (error instanceof WaitTimeout) return false;
    throw error;
  });
}
