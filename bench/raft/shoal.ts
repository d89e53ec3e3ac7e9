import { randomBytes } from 'node:crypto';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { newId } from '../../src/base/io/ids.ts';
import { MEMORY_ENVIRONMENT, MEMORY_FLAGS } from '../../src/base/io/memory-settings.ts';
import {
  createAuthority,
  initialCaState,
  issueCertificate,
  makeIdentity,
  rawPublicKeyOf,
} from '../../src/control/identity/index.ts';
import type { ClusterId, NodeId } from '../../src/model/swarm-model.ts';
import { cpuMsOf, rssBytesOf } from '../../test/support/proc.ts';
import type { Build } from '../support/other-build.ts';
import {
  type Cluster,
  fillMegabytes,
  GAP_CLIENTS,
  type Gap,
  type GapWatch,
  type Install,
  type Load,
} from './cluster.ts';
import type { ClientRequest } from './kv-client.ts';
import type { MemberInfo, MemberRequest, MemberStatus } from './kv-member.ts';
import { freePort, Worker } from './processes.ts';

const READY_MS_MAX = 30_000;
const WARM_SECONDS = 0.5;
const YEAR_MS = 365 * 86_400_000;

type Issue = () => Promise<Pick<MemberInfo, 'nodeId' | 'keyPem' | 'certPem' | 'caPem'>>;

interface Member {
  readonly info: MemberInfo;
  worker: Worker<MemberRequest>;
}

/** The replicated logs of three managers, with disk encryption and mutual TLS, and a key-value store on top. */
export class ShoalCluster implements Cluster {
  readonly name: Cluster['name'];
  readonly #other: Build | undefined;
  readonly #dir: string;
  readonly #issue: Issue;
  readonly #execArgv: readonly string[];
  readonly #members: Member[] = [];
  #client: Worker<ClientRequest> | undefined;

  private constructor(dir: string, issue: Issue, execArgv: readonly string[], other?: Build) {
    this.name = other === undefined ? 'shoal' : 'other-shoal';
    this.#other = other;
    this.#dir = dir;
    this.#issue = issue;
    this.#execArgv = execArgv;
  }

  /**
   * @param execArgv Node options of the members' and clients' processes.
   * @param other Runs the members and clients from this build.
   */
  static async open(
    dir: string,
    execArgv: readonly string[] = [],
    other?: Build,
  ): Promise<ShoalCluster> {
    mkdirSync(dir, { recursive: true });
    const cluster = new ShoalCluster(dir, await newAuthority(), execArgv, other);
    try {
      const founders: MemberInfo[] = [];
      for (const id of [1, 2, 3]) founders.push(await cluster.#newMember(id));
      for (const info of founders) cluster.#members.push({ info, worker: cluster.#startMember() });
      await Promise.all(
        cluster.#members.map(({ info, worker }) =>
          worker.request(cluster.#opening(info, founders)),
        ),
      );
      await cluster.#ready();
      await cluster.#openClient();
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  cpuMs(): number {
    return this.#members.reduce((sum, { worker }) => sum + cpuMsOf(worker.child.pid), 0);
  }

  rssBytes(): number[] {
    return this.#members.map(({ worker }) => rssBytesOf([worker.child.pid ?? 0]));
  }

  async write(clients: number, seconds: number): Promise<Load> {
    const leader = await this.#leaderAt();
    const request = { kind: 'load', leader, clients, seconds, warmSeconds: WARM_SECONDS } as const;
    return this.#call<Load>(request);
  }

  async watchGaps(): Promise<GapWatch> {
    await this.#call({ kind: 'gap_start', clients: GAP_CLIENTS });
    return {
      report: () => this.#call<Gap>({ kind: 'gap_report' }),
      stop: () => this.#call<void>({ kind: 'gap_stop' }),
    };
  }

  async killLeader(): Promise<{ restart(): Promise<void> }> {
    const member = this.#members[await this.#leaderAt()] as Member;
    await member.worker.kill();
    return {
      restart: async () => {
        member.worker = this.#startMember();
        const founders = this.#members.map(({ info }) => info);
        await member.worker.request(this.#opening(member.info, founders));
        await this.#ready();
      },
    };
  }

  async installSnapshot(): Promise<Install> {
    const leader = await this.#leaderAt();
    await this.#call({ kind: 'fill', leader });
    await delay(2_000);
    const leading = (this.#members[leader] as Member).worker;
    const goal = await leading.request<MemberStatus>({ kind: 'status' });
    const follower = this.#members.find((_, i) => i !== leader) as Member;
    await follower.worker.kill();
    const info = await this.#newMember(4);
    const startMs = performance.now();
    const fresh: Member = { info, worker: this.#startMember() };
    this.#members.splice(this.#members.indexOf(follower), 1, fresh);
    await fresh.worker.request(this.#opening(info, []));
    const added = leading.request({ kind: 'replace', remove: follower.info.id, add: info });
    added.catch(() => {});
    for (;;) {
      const { appliedIndex } = await fresh.worker.request<MemberStatus>({ kind: 'status' });
      if (appliedIndex >= goal.appliedIndex) break;
      await delay(10);
    }
    const seconds = (performance.now() - startMs) / 1_000;
    await added;
    return { seconds, megabytesPerSecond: fillMegabytes / seconds };
  }

  /** Lets the members exit by themselves, so that Node writes their CPU profiles. */
  async closeGently(): Promise<void> {
    await Promise.all(this.#members.map(({ worker }) => worker.request({ kind: 'close' })));
    await delay(2_000);
  }

  async close(): Promise<void> {
    for (const { worker } of this.#members) await worker.kill();
    await this.#client?.kill();
    rmSync(this.#dir, { recursive: true, force: true });
  }

  /** Applies the memory settings with which `bin/shoal` starts an agent, to either build. */
  #startMember(): Worker<MemberRequest> {
    const env = { ...process.env, ...MEMORY_ENVIRONMENT };
    return new Worker('kv-member', [...MEMORY_FLAGS, ...this.#execArgv], this.#other, env);
  }

  #opening(self: MemberInfo, founders: readonly MemberInfo[]): MemberRequest {
    return { kind: 'open', dir: join(this.#dir, `m${self.id}`), self, founders };
  }

  async #newMember(id: number): Promise<MemberInfo> {
    const address = `127.0.0.${10 + id}`;
    return { id, address, port: await freePort(address), ...(await this.#issue()) };
  }

  async #openClient(): Promise<void> {
    this.#client = new Worker('kv-client', this.#execArgv, this.#other);
    const self = { id: 0, address: '', port: 0, ...(await this.#issue()) };
    await this.#call({ kind: 'open', self, members: this.#members.map(({ info }) => info) });
  }

  #call<Result>(request: ClientRequest): Promise<Result> {
    if (this.#client === undefined) throw new Error('the client is not open');
    return this.#client.request<Result>(request);
  }

  #statuses(): Promise<MemberStatus[]> {
    return Promise.all(
      this.#members.map(({ worker }) => worker.request<MemberStatus>({ kind: 'status' })),
    );
  }

  async #ready(): Promise<void> {
    const untilMs = performance.now() + READY_MS_MAX;
    while (performance.now() < untilMs) {
      const statuses = await this.#statuses();
      const led = statuses.every(({ leader }) => leader !== 0 && leader === statuses[0]?.leader);
      const commit = Math.max(...statuses.map(({ commitIndex }) => commitIndex));
      const caughtUp = statuses.every(({ appliedIndex }) => appliedIndex >= commit - 1_000);
      if (led && caughtUp && statuses.some(({ leads }) => leads)) return;
      await delay(50);
    }
    throw new Error(`the members are not ready within ${READY_MS_MAX} ms`);
  }

  async #leaderAt(): Promise<number> {
    const untilMs = performance.now() + READY_MS_MAX;
    while (performance.now() < untilMs) {
      const at = (await this.#statuses()).findIndex(({ leads }) => leads);
      if (at >= 0) return at;
      await delay(50);
    }
    throw new Error('the members have no leader');
  }
}

/** Creates a CA. @returns A function that issues manager certificates. */
async function newAuthority(): Promise<Issue> {
  const ca = initialCaState(await createAuthority(Date.now()));
  const clusterId = newId<ClusterId>();
  return async () => {
    const seed = randomBytes(32);
    const { certPem, caPem } = await issueCertificate(ca, {
      nodeId: newId<NodeId>(),
      clusterId,
      role: 'manager',
      publicKey: rawPublicKeyOf(seed),
      atMs: Date.now(),
      lifeMs: YEAR_MS,
    });
    const identity = makeIdentity(seed, certPem, caPem);
    if (identity === undefined) throw new Error('the issued certificate is invalid');
    return { nodeId: identity.nodeId, keyPem: identity.keyPem, certPem, caPem };
  };
}
