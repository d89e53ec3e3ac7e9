/** Performs steps on a site as its operator would: repeats what has failed, and follows the remedies of `status`. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Finished } from '../../e2e/support/process.ts';
import type { CheckerName, Observations, Period } from './checkers.ts';
import { type Fault, findFault } from './faults.ts';
import type { RunLogs } from './logs.ts';
import { GATEWAYS, type Host, PROBES, type Probe } from './names.ts';
import type { Observers, Placement } from './observers.ts';
import {
  type Command,
  type Context,
  findOperation,
  listForbidden,
  type Operation,
} from './operations.ts';
import type { Step } from './plan.ts';
import type { Site } from './site.ts';
import { writeRepository } from './sources.ts';

/** After the last fault, a command must succeed and the swarm must work within this time. */
const PATIENCE_MS = 240_000;
/** A problem that lasts this long without a fault gets its remedy. */
const REMEDY_AFTER_MS = 10_000;
/** Without a fault, a database that an operation has stopped is back within this time of its last command. */
const RESTART_MS = 60_000;
/** The manual gives a holder that reaches no task 5 s to pass its address on. The rest is for a busy machine. */
const STALE_OUTAGE_MS = 10_000;
/** The clients see what a deployment has left, before the next command allows another version. */
const SERVES_MS = 1_500;
/** systemd replaces an agent that was frozen for long. */
const AGENT_START_MS = 20_000;
/** A fault's command takes up to this long to have an effect. */
const INJECT_MS = 1_000;
const REPEAT_PAUSE_MS = 1_500;
const NEVER = Number.POSITIVE_INFINITY;

/** These commands of a remedy change something, and leave nothing to fill in. */
const REMEDY = /'shoal ((?:volume pin|service update|node rm|https rotate)[^'A-Z]*)'/;
/** These remedies have a condition that never holds here: that a host is gone for good, or that two may write. */
const UNFIT_REMEDY = /--help$|^node rm (--force )?\w$|shared-with/;

const SERVICES_OF_PROBE: Record<Probe, RegExp> = {
  page: /^(shop_web|shoal-http)$/,
  slow: /^(shop_web|shoal-http)$/,
  order: /^(shop_web|shoal-http|data_db\d*)$/,
  route: /^(shop_web|shoal-http)$/,
  blog: /^(blog_web|shoal-http)$/,
  knock: /^(blog_web|shoal-http)$/,
  udp: /^shop_clock$/,
};

/** The run cannot go on. */
export class Stuck extends Error {
  readonly checker: CheckerName;

  constructor(checker: CheckerName, message: string) {
    super(message);
    this.checker = checker;
  }
}

/** Unlike `Promise.all`, it leaves nothing running when one part fails. */
export async function awaitAll(parts: readonly Promise<void>[]): Promise<void> {
  for (const outcome of await Promise.allSettled(parts))
    if (outcome.status === 'rejected') throw outcome.reason;
}

/** Returns the probes that depend on the victim's tasks or gateway alone, apart from those that the operation stops. */
function listExposed(placement: Placement, victim: Host, operation: Operation, context: Context) {
  const services = [...placement].filter(
    ([service, hosts]) =>
      hosts.includes(victim) &&
      hosts.every((host) => host === victim || operation.stopsFirst?.(context, service, host)),
  );
  const away = [victim, ...(operation.stopsAgents?.(context) ?? [])];
  return PROBES.filter(
    (probe) =>
      services.some(([name]) => SERVICES_OF_PROBE[probe].test(name)) ||
      (probe === 'route' && GATEWAYS.every((host) => away.includes(host))),
  );
}

const lastLines = ({ stdout, stderr }: Finished) =>
  `${stdout}${stderr}`.trim().split('\n').slice(-6).join(' | ').slice(-900);

export class Driver {
  /** These shell commands repeat the steps so far. */
  readonly script: string[] = [];
  /** The operations of these steps had ended before their faults began. */
  readonly missed = new Set<Step>();
  readonly #site: Site;
  readonly #seen: Observations;
  readonly #observers: Observers;
  readonly #log: (line: string) => void;
  readonly #logs: RunLogs;
  readonly #ending = new AbortController();
  #placement: Placement = new Map();
  #version = 'v0';
  #serial = 0;
  #faults: Period = { fromMs: 0, untilMs: 0 };
  #interruptMs = 0;
  #remedyAtMs = 0;
  #savedAtMs = NEVER;
  /** Until then a host may run, and send requests to, a version that was replaced. */
  #staleUntilMs = 0;
  /** The current step has a fault after which the managers replace tasks. */
  #replacesTasks = false;

  constructor(
    site: Site,
    seen: Observations,
    observers: Observers,
    logs: RunLogs,
    log: (line: string) => void,
  ) {
    this.#logs = logs;
    this.#site = site;
    this.#seen = seen;
    this.#observers = observers;
    this.#log = log;
    seen.versions.push({ name: this.#version, fromMs: 0, untilMs: NEVER });
  }

  async perform(step: Step): Promise<void> {
    const context = this.#describe(step);
    const victim = await this.#findVictim(step, context);
    const operation = findOperation(step.operation);
    if (operation.needsRestic) await writeRepository(this.#site.folder);
    const whole = { fromMs: Date.now(), untilMs: NEVER };
    const planned = { ...whole, probes: operation.interrupts?.(context) ?? [] };
    const before = this.#placement;
    this.#staleUntilMs = 0;
    const victims = step.faults.some((name) => !findFault(name).isOutside) ? [victim] : [];
    const hosts = [...victims, ...(operation.stopsAgents?.(context) ?? [])];
    const disturbance = { ...whole, hosts };
    this.#seen.disturbances.push(disturbance);
    // Which services the victim has had alone is known only afterwards.
    const stopsTasks = step.faults.some((name) => findFault(name).stopsTasks);
    this.#replacesTasks = stopsTasks;
    const exposed = { ...whole, probes: stopsTasks ? [...PROBES] : [] };
    this.#seen.excuses.push(planned, exposed);
    this.#faults = { ...whole };
    this.#interruptMs = step.interruptSeconds * 1000;
    const operate = async () => {
      await delay(Math.max(0, -step.offsetSeconds) * 1000);
      const startMs = Date.now();
      await this.runAll(operation.commands(context));
      if (Date.now() < startMs + step.offsetSeconds * 1000 + INJECT_MS) this.missed.add(step);
      await this.#checkRoles(context);
    };
    if (!operation.keepsTasks && step.faults.some((name) => findFault(name).isStale))
      this.#excuseStaleHost(step);
    const inject = async () => {
      await this.#inject(step, victim);
      exposed.untilMs = this.#faults.untilMs + RESTART_MS;
    };
    const outcomes = await Promise.allSettled([inject(), operate()]);
    this.script.push('wait');
    this.#interruptMs = 0;
    planned.untilMs = Date.now() + RESTART_MS;
    try {
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
      await this.settle();
    } finally {
      disturbance.untilMs = Date.now();
      planned.untilMs = Math.min(planned.untilMs, disturbance.untilMs);
      if (stopsTasks)
        exposed.probes = [before, this.#placement].flatMap((one) =>
          listExposed(one, victim, operation, context),
        );
      exposed.fromMs = this.#faults.fromMs;
      exposed.untilMs = Math.min(disturbance.untilMs, this.#faults.untilMs + RESTART_MS);
    }
    await this.awaitBackup(this.#faults.untilMs);
  }

  /** Lets a step that is under way begin no further command. */
  abandon(): void {
    this.#ending.abort();
  }

  async runAll(commands: readonly Command[]): Promise<void> {
    for (const command of commands) {
      const fromMs = Date.now();
      if (command.rows === 'save') this.#savedAtMs = fromMs;
      if (command.losesHost)
        this.#seen.excuses.push({ probes: PROBES, fromMs, untilMs: fromMs + RESTART_MS });
      if (command.forgetsTasks && this.#replacesTasks) await this.#runForgetting(command);
      else await this.#runUntilDone(command);
      if (command.rows === 'restore')
        this.#seen.rewinds.push({ fromMs: this.#savedAtMs, untilMs: Date.now() });
    }
  }

  /** The requests in progress on a forgotten task fail when its node's agent returns, but the other tasks keep serving. */
  async #runForgetting(command: Command): Promise<void> {
    const excuse = { probes: PROBES, fromMs: Date.now(), untilMs: NEVER, outageMsMax: 5_000 };
    this.#seen.excuses.push(excuse);
    await this.#runUntilDone(command);
    excuse.untilMs = Date.now() + AGENT_START_MS;
  }

  /** Waits until clients get answers and `status` has no failure, and then reads the rows. */
  async settle(): Promise<void> {
    const startMs = Date.now();
    for (; ; await delay(500, 0, { signal: this.#ending.signal })) {
      const failing = this.#observers.listFailing();
      const isLate = Date.now() > startMs + PATIENCE_MS;
      const wait = 'shoal -H ssh://root@a status --brief --wait --ignore-warnings --timeout 5s';
      const status = failing.length === 0 || isLate ? await this.#run(wait, true) : undefined;
      if (status?.code === 0 && failing.length === 0 && (await this.#observers.readRows())) break;
      if (isLate)
        throw new Stuck('recovery', `failing: ${failing}; ${status?.stdout}${status?.stderr}`);
      await this.#followRemedy(startMs);
    }
    this.#placement = (await this.#observers.readPlacement()) ?? this.#placement;
  }

  /** Waits for a backup after that time. The schedule follows a corrected clock only after a minute. */
  async awaitBackup(sinceMs = Date.now()): Promise<void> {
    const startMs = Date.now();
    const hasRun = () =>
      this.#seen.reports.some(({ atMs, line }) => atMs > sinceMs && line.startsWith('backup'));
    for (; !hasRun(); await delay(500, 0, { signal: this.#ending.signal })) {
      if (Date.now() > startMs + PATIENCE_MS)
        throw new Stuck('recovery', 'the scheduled backup no longer runs');
      await this.#followRemedy(startMs);
    }
  }

  #describe({ via, subject }: Step): Context {
    const [database = '', [home = 'a'] = []] =
      [...this.#placement].find(([service]) => service.startsWith('data_db')) ?? [];
    return { via, subject, home, database, version: this.#version, serial: ++this.#serial };
  }

  #excuseStaleHost({ offsetSeconds, faultSeconds }: Step): void {
    const fromMs = Date.now() + Math.max(0, offsetSeconds) * 1000;
    const untilMs = fromMs + faultSeconds * 1000 + AGENT_START_MS;
    this.#seen.excuses.push({ probes: PROBES, fromMs, untilMs, outageMsMax: STALE_OUTAGE_MS });
    this.#staleUntilMs = untilMs;
  }

  async #findVictim({ victim, faults }: Step, { home, via }: Context): Promise<Host> {
    const [only] = faults.flatMap((name) => findFault(name).onlyOn ?? []);
    if (only !== undefined) return only;
    if (victim === 'home') return home;
    if (victim === 'leader') return (await this.#observers.findLeader()) ?? via;
    if (victim === 'holder') return (await this.#observers.findHolder()) ?? via;
    return victim;
  }

  async #inject({ faults: names, offsetSeconds, faultSeconds }: Step, victim: Host): Promise<void> {
    const faults = names.map(findFault);
    const begins = faults.map((fault) => fault.begin(victim));
    const ends = faults.flatMap((fault) => fault.end?.(victim) ?? []);
    const pause = ends.length > 0 ? faultSeconds : 0;
    const lead = Math.max(0, offsetSeconds);
    this.script.push(`(${[`sleep ${lead}`, ...begins, `sleep ${pause}`, ...ends].join('; ')}) &`);
    if (offsetSeconds < 0) this.script.push(`sleep ${-offsetSeconds}`);
    const change = async (lines: readonly string[], causes: readonly Fault[], moreMs = 0) => {
      const failsMs = Math.max(0, ...causes.map((fault) => fault.failsMs ?? 0));
      const excuse = { probes: PROBES, fromMs: Date.now(), untilMs: NEVER };
      if (failsMs > 0) this.#seen.excuses.push(excuse);
      for (const line of lines) {
        const result = await this.#run(line);
        if (result.code !== 0) throw new Error(`the injector failed: ${lastLines(result)}`);
      }
      excuse.untilMs = Date.now() + moreMs + failsMs;
    };
    try {
      await delay(lead * 1000);
      this.#faults = { fromMs: Date.now(), untilMs: NEVER };
      this.#observers.avoided = victim;
      await change(begins, faults, faults.some(({ isSilent }) => isSilent) ? pause * 1000 : 0);
      await delay(pause * 1000, 0, { signal: this.#ending.signal });
      await change(
        ends,
        faults.filter(({ end }) => end),
      );
    } finally {
      this.#faults.untilMs = Date.now();
    }
  }

  async #runUntilDone({ run, done, isOnce, fails, serves }: Command): Promise<void> {
    const startMs = Date.now();
    this.script.push(fails ? `! (${run})` : `until (${run}); do sleep 2; done`);
    if (serves !== undefined)
      this.#seen.versions.push({ name: serves, fromMs: startMs, untilMs: NEVER });
    for (; ; await delay(REPEAT_PAUSE_MS)) {
      const result = await this.#run(run, false, this.#interruptMs);
      if (fails !== undefined && result.code === 0)
        throw new Stuck('truth', `'${run}' exited with 0 for a version that cannot work`);
      if (fails ? fails.test(result.stdout + result.stderr) : result.code === 0) break;
      if (done !== undefined && isOnce && (await this.#run(done)).code === 0) return;
      if (Date.now() > Math.max(startMs, this.#faults.untilMs) + PATIENCE_MS)
        throw new Stuck('recovery', `'${run}' keeps failing: ${lastLines(result)}`);
      await this.#followRemedy(startMs);
    }
    if (serves !== undefined) {
      this.#keepOnly(serves);
      await delay(SERVES_MS);
    }
    if (done !== undefined) await this.#confirm(run, done);
  }

  #keepOnly(version: string): void {
    this.#version = version;
    const endMs = Math.max(Date.now(), this.#staleUntilMs);
    for (const period of this.#seen.versions)
      if (period.name !== version) period.untilMs = Math.min(period.untilMs, endMs);
  }

  /** A fault may keep the check from running, so it counts only once the faults have ended. */
  async #confirm(run: string, done: string): Promise<void> {
    const startMs = Date.now();
    for (; ; await delay(REPEAT_PAUSE_MS)) {
      const result = await this.#run(done, true);
      if (result.code === 0) return;
      if (Date.now() > Math.max(startMs, this.#faults.untilMs) + RESTART_MS)
        throw new Stuck(
          'truth',
          `'${run}' exited with 0, but '${done}' fails: ${lastLines(result)}`,
        );
    }
  }

  async #checkRoles(context: Context): Promise<void> {
    const forbidden = listForbidden(context);
    const line = forbidden[this.#serial % forbidden.length] ?? '';
    if ((await this.#run(line, true)).code === 0)
      this.#seen.findings.push({
        checker: 'isolation',
        text: `a role has exceeded itself: ${line}`,
      });
  }

  /** Runs the first fitting command of a failure's remedy. */
  async #followRemedy(waitingSinceMs: number): Promise<void> {
    if (
      Date.now() <
      Math.max(waitingSinceMs, this.#faults.untilMs, this.#remedyAtMs) + REMEDY_AFTER_MS
    )
      return;
    this.#remedyAtMs = Date.now();
    for (const { severity, summary, remedy } of (await this.#observers.listProblems()) ?? []) {
      if (severity !== 'failure') continue;
      this.#log(`status: ${summary}; remedy: ${remedy}`);
      const [, command] = REMEDY.exec(remedy) ?? [];
      if (command === undefined || UNFIT_REMEDY.test(command)) continue;
      this.script.push(`shoal ${command}`);
      await this.#run(`shoal ${command}`);
      return;
    }
  }

  async #run(script: string, isQuiet = false, interruptMs = 0): Promise<Finished> {
    this.#ending.signal.throwIfAborted();
    const startMs = Date.now();
    // The command `timeout` signals the whole group of processes, as a terminal does.
    const limit =
      interruptMs > 0
        ? `-s INT -k 30 ${interruptMs / 1000}`
        : `-s KILL ${(2 * PATIENCE_MS) / 1000}`;
    const quoted = `'${script.replaceAll("'", "'\\''")}'`;
    this.#logs.add('commands', `$ ${script}`);
    const running = this.#site.start(`timeout ${limit} bash -o pipefail -ec ${quoted}`);
    for (const stream of [running.child.stdout, running.child.stderr])
      stream?.on('data', (text: string) => this.#logs.add('commands', `  ${text.trimEnd()}`));
    const result = await running.finished;
    this.#logs.add('commands', `exit ${result.code}: ${script.slice(0, 100)}`);
    if (interruptMs > 0 && Date.now() - startMs >= interruptMs) {
      this.#interruptMs = 0;
      this.script.splice(-1, 0, `timeout -s INT ${interruptMs / 1000} bash -c ${quoted}`);
    }
    const outcome = result.code === 0 ? '' : `: exit ${result.code}: ${lastLines(result)}`;
    if (!isQuiet)
      this.#log(`${script} (${((Date.now() - startMs) / 1000).toFixed(1)} s)${outcome}`);
    return result;
  }
}
