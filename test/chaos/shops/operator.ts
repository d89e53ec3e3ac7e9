/** Deploys releases and reads Shoal's reports, with the commands that a user has. */
import { request } from 'node:http';
import { json } from 'node:stream/consumers';
import {
  claimOfHistory,
  claimOfRollout,
  claimOfService,
  claimOfSite,
  claimOfStatus,
  claimOfWait,
} from './claims.ts';
import type { Log } from './logs.ts';
import {
  CONSOLE,
  FLEET_LABEL,
  findService,
  fullNameOf,
  listStacks,
  MANAGERS,
  type NodeName,
  type ServiceName,
  siteOf,
} from './names.ts';
import { type Claim, type Observations, Stuck } from './observations.ts';
import { secretNameOf } from './office.ts';
import {
  type Deployment,
  FIRST_VERSION,
  formatNeighbourStack,
  formatStack,
  LATE_CRASH_SECONDS,
  pushImage,
} from './stacks.ts';
import type { World } from './world.ts';

/** The answers of this long after a command's exit are compared with what it said. */
export const CLAIM_MS = 2_000;
const WAIT_SECONDS = 150;
const CANARY_SECONDS = LATE_CRASH_SECONDS + 10;
const API_MS_MAX = 10_000;
/** The summary omits what does not fit, so it gets a large terminal. */
const STATUS = `script -qec 'stty cols 200 rows 100; shoal status --brief --check' /dev/null`;

interface NodeJson {
  readonly Description: { readonly Hostname: NodeName };
  readonly Status: { readonly State: string };
  readonly ManagerStatus?: { readonly Reachability: string };
}

export interface OperationContext {
  readonly world: World;
  readonly seen: Observations;
  readonly operator: Operator;
}

export class Operator {
  readonly #world: World;
  readonly #seen: Observations;
  readonly #log: Log;
  readonly #latest = new Map<ServiceName, Deployment>();
  readonly #good = new Map<ServiceName, Deployment>();
  #lastVersion = 0;
  #lastChange = 0;

  constructor(world: World, seen: Observations, log: Log) {
    this.#world = world;
    this.#seen = seen;
    this.#log = log;
  }

  async run(script: string) {
    const { code, stdout, stderr } = await this.#world.atConsole(script);
    this.#log('commands', `$ ${script}\n${stdout}${stderr}exit ${code}`);
    return { code, stdout, output: stderr + stdout };
  }

  /** @throws Stuck */
  async must(script: string): Promise<string> {
    const { code, stdout, output } = await this.run(script);
    if (code !== 0) throw new Stuck(`'${script}' has exited with ${code}: ${output.trim()}`);
    return stdout;
  }

  /** Returns the last deployment of a service that works at all sites. */
  findGood(service: ServiceName): Deployment {
    const first = { version: FIRST_VERSION, image: FIRST_VERSION, secret: FIRST_VERSION };
    return this.#good.get(service) ?? { service, ...first, brokenAt: [], action: 'rollback' };
  }

  isBroken(service: ServiceName): boolean {
    return this.#latest.get(service) !== this.#good.get(service);
  }

  async prepareVersion(
    service: ServiceName,
    change: 'settings' | 'image' | 'secret',
  ): Promise<Deployment> {
    const version = `v${++this.#lastVersion}`;
    if (change === 'image') await pushImage(this.#world, service, version);
    if (change === 'secret') await this.#createSecret(version);
    return {
      ...this.findGood(service),
      version,
      ...(change !== 'settings' && { [change]: version }),
    };
  }

  async #createSecret(version: string): Promise<void> {
    await this.must(`printf word-${version} | shoal secret create ${secretNameOf(version)} -`);
  }

  /** A first deployment restarts nothing, so the checkers do not learn of it. Throws if it fails. */
  async install(service: ServiceName): Promise<void> {
    if (service === 'postgres') await this.#createSecret(FIRST_VERSION);
    const { code, output } = await this.#deployStack(this.findGood(service));
    if (code !== 0) throw new Error(`cannot deploy ${service}: ${output}`);
  }

  /** Throws if it fails. */
  async installNeighbours(): Promise<void> {
    const { code, output } = await this.#deployFile('neighbours', formatNeighbourStack());
    if (code !== 0) throw new Error(`cannot deploy the neighbours: ${output}`);
  }

  async deploy(deployment: Deployment): Promise<void> {
    const { service, version, brokenAt } = deployment;
    const atMs = Date.now();
    this.#seen.releases.push({ ...deployment, atMs });
    const { code, output } = await this.#deployStack(deployment);
    this.#log('steps', `the deployment of ${service} ${version} has exited with ${code}`);
    const period = { fromMs: Date.now(), untilMs: Date.now() + CLAIM_MS };
    const readClaim = findService(service).isFleet ? claimOfRollout : claimOfWait;
    if (code === 0) this.#seen.claims.push({ ...readClaim(deployment, output), ...period });
    const isDisturbed = this.#seen.disturbances.some(({ untilMs }) => untilMs >= atMs);
    if (code !== 0 && brokenAt.length === 0 && !isDisturbed) {
      const text = `--wait has failed the working ${service} ${version}: ${output.trim().split('\n').at(-1)}`;
      this.#seen.findings.push({ checker: 'truth', text });
    }
  }

  #deployStack(deployment: Deployment) {
    const { service, brokenAt, canary } = deployment;
    this.#latest.set(service, deployment);
    if (brokenAt.length === 0) this.#good.set(service, deployment);
    const flags = [
      findService(service).isFleet ? `--per ${FLEET_LABEL}` : '--wait',
      ...(canary ? [`--canary ${canary} --canary-time ${CANARY_SECONDS}s`] : []),
    ];
    return this.#deployFile(service, formatStack(deployment), flags.join(' '));
  }

  #deployFile(stack: string, text: string, flags = '--wait') {
    const words = `stack deploy -c - ${flags} --wait-timeout ${WAIT_SECONDS}s ${stack}`;
    return this.run(`shoal ${words} <<'END'\n${text}\nEND`);
  }

  /** Returns what the reports say about a service now. Throws if one of them cannot be read. */
  async readClaims(service: ServiceName): Promise<Claim[]> {
    const fromMs = Date.now();
    const read = async (words: string) => JSON.parse((await this.run(`shoal ${words}`)).stdout);
    const stacks = listStacks(service);
    const { isFleet } = findService(service);
    const [inspected, overview, status] = await Promise.all([
      read(`service inspect ${stacks.map(fullNameOf).join(' ')}`),
      read(`stack ${isFleet ? 'sites' : 'history'} --json ${service}`),
      this.run(STATUS),
    ]);
    const claims = stacks.flatMap((stack, index) => {
      const ofService = claimOfService(stack, inspected[index]);
      return [
        ofService,
        claimOfStatus(stack, ofService.runs, status),
        isFleet
          ? claimOfSite(stack, ofService.runs, overview)
          : claimOfHistory(service, this.#listVersions(service), overview),
      ];
    });
    return claims.map((claim) => ({ ...claim, fromMs, untilMs: Date.now() + CLAIM_MS }));
  }

  /** Returns the state of the last update in each of a service's stacks. @throws Stuck */
  async readUpdateStates(service: ServiceName): Promise<string[]> {
    const names = listStacks(service).map(fullNameOf).join(' ');
    const services: { UpdateStatus?: { State: string } }[] = JSON.parse(
      await this.must(`shoal service inspect ${names}`),
    );
    return services.flatMap(({ UpdateStatus }) => UpdateStatus?.State ?? []);
  }

  #listVersions(service: ServiceName): string[] {
    const own = this.#seen.releases.filter((release) => release.service === service);
    return [FIRST_VERSION, ...own.map(({ version }) => version)];
  }

  /** Returns the nodes that have a state, or nothing if the manager does not respond. */
  async listNodes(state: 'ready' | 'down'): Promise<NodeName[] | undefined> {
    const nodes = await this.#call<NodeJson[]>(CONSOLE, '/nodes');
    return nodes?.flatMap((node) => (node.Status.State === state ? node.Description.Hostname : []));
  }

  /** Asks each manager for a change, and names those that refuse it. */
  async listRefusals(): Promise<string[]> {
    const results = await Promise.all(
      MANAGERS.map((node) => {
        const config = { Name: `change-${++this.#lastChange}`, Data: btoa(node) };
        return this.#call(node, '/configs/create', config);
      }),
    );
    return MANAGERS.flatMap((node, i) => (results[i] ? [] : `${node} accepts no change`));
  }

  /** Names what is wrong with the Raft group, the certificates and the clocks. */
  async listControlProblems(): Promise<string[]> {
    const [nodes, report] = await Promise.all([
      this.#call<NodeJson[]>(CONSOLE, '/nodes'),
      this.#call<{ problems: { code: string; summary: string }[] }>(CONSOLE, '/shoal/v1/problems'),
    ]);
    if (nodes === undefined || report === undefined) return [`${CONSOLE} does not respond`];
    const roles = nodes.flatMap(({ Description: { Hostname }, ManagerStatus }) => {
      const actual = ManagerStatus?.Reachability ?? 'absent';
      const expected = siteOf(Hostname) === 'cloud' ? 'reachable' : 'absent';
      return actual === expected ? [] : `${Hostname} is ${actual} in the Raft group`;
    });
    const problems = report.problems.filter(({ code }) =>
      /^(manager|certificate|clock)_/.test(code),
    );
    return [...roles, ...problems.map(({ summary }) => summary)];
  }

  /** Polling through the API costs no start of Node. With a body, the method is POST. */
  #call<Json>(node: NodeName, path: string, sent?: object): Promise<Json | undefined> {
    const socketPath = this.#world.pathOn(node, '/run/shoal/docker.sock');
    const signal = AbortSignal.timeout(API_MS_MAX);
    const [method, headers] = [sent ? 'POST' : 'GET', { 'content-type': 'application/json' }];
    return new Promise((resolve) => {
      request({ socketPath, path, method, headers, agent: false, signal }, async (response) => {
        const body = await json(response).catch(() => undefined);
        resolve(response.statusCode === (sent ? 201 : 200) ? (body as Json) : undefined);
      })
        .on('error', () => resolve(undefined))
        .end(sent && JSON.stringify(sent));
    });
  }
}
