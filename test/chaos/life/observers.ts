/** Fills the observations: runs the clients, listens on the wire, and asks what a user can ask. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { createInterface } from 'node:readline';
import { text as readText } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { builtProgram } from '../../../src/base/io/package-root.ts';
import type { Teardown } from '../../e2e/support/process.ts';
import { hasFailed, type Observations } from './checkers.ts';
import type { RunLogs } from './logs.ts';
import { FLOATING, HOSTS, type Host, MANAGERS, PROBES, SECRET_TEXT, SHOP } from './names.ts';
import type { Site } from './site.ts';

const STATUS_EVERY_MS = 10_000;
const RECONNECT_MS = 500;
const WORKS_FOR_MS = 2_500;
const encodeFilter = (filter: object) => encodeURIComponent(JSON.stringify(filter));

export interface Problem {
  readonly code: string;
  readonly severity: string;
  readonly summary: string;
  readonly remedy: string;
}

/** The observers read these fields of Docker's nodes, services and tasks. */
interface Listed {
  readonly ID: string;
  readonly Spec: { readonly Name: string };
  readonly Description?: { readonly Hostname: Host };
  readonly ManagerStatus?: { readonly Leader?: boolean };
  readonly ServiceID?: string;
  readonly NodeID?: string;
  readonly Status?: { readonly State: string };
  readonly DueAt?: string;
}

/** The hosts on which each service has running tasks. */
export type Placement = ReadonlyMap<string, readonly Host[]>;

export class Observers {
  readonly #site: Site;
  readonly #seen: Observations;
  readonly #logs: RunLogs;
  readonly #ending = new AbortController();
  /** This manager is asked last, because it has a fault. */
  avoided: Host | undefined;

  constructor(t: Teardown, site: Site, seen: Observations, logs: RunLogs) {
    this.#logs = logs;
    this.#site = site;
    this.#seen = seen;
    t.teardown(() => this.stop());
  }

  start(): void {
    const clients = [
      process.execPath,
      builtProgram('test/chaos/programs/life-clients.js'),
      this.#site.pebble.rootFile,
    ];
    createInterface({ input: this.#spawn(clients) }).on('line', (line) => {
      const event = JSON.parse(line);
      ('probe' in event ? this.#seen.requests : this.#seen.reports).push(event);
    });
    this.#listenOnWire();
    for (const host of MANAGERS) void this.#watchNodes(host);
    void this.#pollStatus().catch((error) => {
      if (!this.#ending.signal.aborted) throw error;
    });
  }

  stop(): void {
    this.#ending.abort();
  }

  /** Returns the probes that have not had only answers for the last seconds. */
  listFailing(): string[] {
    const recent = this.#seen.requests.filter(({ endMs }) => endMs > Date.now() - WORKS_FOR_MS);
    return PROBES.filter((probe) => {
      const own = recent.filter((request) => request.probe === probe);
      return own.length === 0 || own.some(hasFailed);
    });
  }

  /** This route has the list of `shoal status --json`, and costs no start of Node. */
  async listProblems(): Promise<readonly Problem[] | undefined> {
    const text = await this.#ask('shoal/v1/problems', 30_000);
    this.#logs.add('problems', text ?? 'no manager has answered');
    return text === undefined ? undefined : JSON.parse(text).problems;
  }

  async readPlacement(): Promise<Placement | undefined> {
    const [nodes, services, tasks] = await Promise.all(
      ['nodes', 'services', 'tasks'].map((path) => this.#list(path)),
    );
    if (!nodes || !services || !tasks) return undefined;
    const placement = new Map<string, Host[]>();
    for (const { ID, Spec } of services) {
      const hosts = tasks
        .filter(({ ServiceID, Status }) => ServiceID === ID && Status?.State === 'running')
        .flatMap(
          ({ NodeID }) => nodes.find(({ ID }) => ID === NodeID)?.Description?.Hostname ?? [],
        );
      if (hosts.length > 0) placement.set(Spec.Name, hosts);
    }
    this.#logs.add('commands', `the tasks are on: ${[...placement].join('; ')}`);
    return placement;
  }

  async findLeader(): Promise<Host | undefined> {
    const nodes = await this.#list('nodes');
    return nodes?.find(({ ManagerStatus }) => ManagerStatus?.Leader)?.Description?.Hostname;
  }

  async findHolder(): Promise<Host | undefined> {
    for (const host of HOSTS)
      if (await this.#site.on(host, `ip -o address show to ${FLOATING}`)) return host;
    return undefined;
  }

  /** @returns Whether the database has answered. */
  async readRows(): Promise<boolean> {
    const startMs = Date.now();
    const flags = `-sSf -m 20 --cacert ${this.#site.pebble.rootFile} --resolve ${SHOP}:443:${FLOATING}`;
    const { code, stdout } = await this.#site.start(`curl ${flags} https://${SHOP}/cgi-bin/rows`)
      .finished;
    if (code === 0)
      this.#seen.readings.push({ startMs, ids: new Set(stdout.split('\n').map(Number)) });
    return code === 0;
  }

  /** Follows a host's events as a loop around `docker events` does. Only a manager has those of nodes. */
  async #watchNodes(witness: Host): Promise<void> {
    const path = `events?filters=${encodeFilter({ type: ['node'] })}`;
    const { signal } = this.#ending;
    for (; !signal.aborted; await delay(RECONNECT_MS))
      try {
        const input = await this.#open(witness, path, signal);
        for await (const line of createInterface({ input })) {
          const { name, 'state.new': state } = JSON.parse(line).Actor.Attributes;
          if (state !== undefined)
            this.#logs.add('commands', `${witness}: node ${name} is ${state}`);
          if (state === 'down') this.#seen.downs.push({ host: name, atMs: Date.now() });
        }
      } catch {
        // The agent is away.
      }
  }

  async #pollStatus(): Promise<never> {
    const filter = encodeFilter({ service: ['data_backup'] });
    for (;;) {
      await delay(STATUS_EVERY_MS, 0, { signal: this.#ending.signal });
      const startMs = Date.now();
      const failures = (await this.listProblems())
        ?.filter(({ severity }) => severity === 'failure')
        .map(({ summary }) => summary);
      if (failures !== undefined)
        this.#seen.statuses.push({ startMs, endMs: Date.now(), failures });
      for (const { ID, DueAt } of (await this.#list(`tasks?filters=${filter}`)) ?? [])
        if (DueAt !== undefined) this.#seen.dueTimeOfTask.set(ID, DueAt);
    }
  }

  async #list(path: string): Promise<readonly Listed[] | undefined> {
    const text = await this.#ask(path, 10_000);
    return text === undefined ? undefined : JSON.parse(text);
  }

  /** Asks the first host that answers as a manager. */
  async #ask(path: string, limitMs: number): Promise<string | undefined> {
    const isAvoided = (host: Host) => Number(host === this.avoided);
    const read = async (host: Host, path: string, limitMs: number) =>
      readText(await this.#open(host, path, AbortSignal.timeout(limitMs)));
    for (const host of MANAGERS.toSorted((a, b) => isAvoided(a) - isAvoided(b))) {
      const text = await read(host, 'swarm', 5_000)
        .then(() => read(host, path, limitMs))
        .catch(() => undefined);
      if (text !== undefined) return text;
    }
    return undefined;
  }

  async #open(host: Host, path: string, signal: AbortSignal): Promise<IncomingMessage> {
    const socketPath = this.#site.findSocket(host);
    const request = get({ socketPath, path: `/${path}`, agent: false, signal });
    const [response] = await once(
      request.on('error', () => {}),
      'response',
    );
    if (response.statusCode !== 200) throw new Error(await readText(response));
    return response;
  }

  #listenOnWire(): void {
    let tail = '';
    this.#spawn([
      'tcpdump',
      '-i',
      'any',
      '-Q',
      'in',
      '-Z',
      'root',
      '-U',
      '-w',
      '-',
      'not port 22 and not port 5000',
    ])
      .setEncoding('latin1')
      .on('data', (bytes: string) => {
        const text = tail + bytes;
        tail = text.slice(1 - SECRET_TEXT.length);
        this.hasSeenPlainText ||= text.includes('clock');
        if (text.includes(SECRET_TEXT) && !this.#seen.findings.includes(LEAK))
          this.#seen.findings.push(LEAK);
      });
  }

  /** The clock's answers are not encrypted, so a capture without them has not worked. */
  hasSeenPlainText = false;

  #spawn(command: readonly string[]) {
    const [program = '', ...args] = this.#site.atLaptop(command);
    return spawn(program, args, {
      // The scheduler shares processors by session.
      detached: true,
      signal: this.#ending.signal,
      stdio: ['ignore', 'pipe', 'ignore'],
    }).on('error', () => {}).stdout;
  }
}

const LEAK = {
  checker: 'isolation',
  text: 'text of an encrypted network was on the wire',
} as const;
