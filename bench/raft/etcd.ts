import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, mkdirSync, openSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { compileGo, GO_PATH } from '../../test/support/compile.ts';
import { cpuMsOf, rssBytesOf } from '../../test/support/proc.ts';
import type { Tool } from '../../test/support/require-tools.ts';
import {
  type Cluster,
  FILL_COUNT,
  FILL_VALUE_BYTES,
  fillMegabytes,
  GAP_CLIENTS,
  type Gap,
  type GapWatch,
  type Install,
  type Load,
  VALUE_BYTES,
} from './cluster.ts';
import { endOf, freePort, runJson } from './processes.ts';

/** Shoal's snapshot interval; etcd's default is 100,000. */
const INSTALL_SNAPSHOT_ENTRIES = 10_000;
const READY_MS_MAX = 30_000;

interface MemberStatus {
  readonly endpoint: string;
  readonly id: string;
  readonly leader: boolean;
  readonly hasLeader: boolean;
  readonly applied: number;
}

interface Member {
  readonly name: string;
  readonly client: string;
  readonly peer: string;
}

export const ETCD_TOOLS: readonly Tool[] = [
  'etcd',
  'go',
  `${GO_PATH}/src/go.etcd.io/etcd/clientv3`,
];

/** @returns Path of the load program, which uses etcd's own client library. */
export const compileEtcdLoad = (): string => compileGo('raft/etcd-load');

/** Three members with etcd's defaults: no TLS, fsync on. */
export class EtcdCluster implements Cluster {
  readonly name = 'etcd';
  readonly #load: string;
  readonly #dir: string;
  readonly #flags: readonly string[];
  readonly #members: Member[];
  readonly #processes = new Map<string, ChildProcess>();

  private constructor(load: string, dir: string, members: Member[], flags: readonly string[]) {
    this.#load = load;
    this.#dir = dir;
    this.#members = members;
    this.#flags = flags;
  }

  static async open(
    load: string,
    dir: string,
    flags: readonly string[] = [],
  ): Promise<EtcdCluster> {
    mkdirSync(dir, { recursive: true });
    const members: Member[] = [];
    for (let i = 1; i <= 3; i++) members.push(await newMember(`m${i}`));
    const cluster = new EtcdCluster(load, dir, members, flags);
    try {
      for (const member of members) cluster.#start(member, members, 'new');
      await cluster.#ready(3);
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  /** Starts etcd with Shoal's snapshot interval, so that the install times compare. */
  static openForInstall(load: string, dir: string): Promise<EtcdCluster> {
    return EtcdCluster.open(load, dir, [`--snapshot-count=${INSTALL_SNAPSHOT_ENTRIES}`]);
  }

  cpuMs(): number {
    return [...this.#processes.values()].reduce((sum, { pid }) => sum + cpuMsOf(pid), 0);
  }

  rssBytes(): number[] {
    return [...this.#processes.values()].map(({ pid }) => rssBytesOf([pid ?? 0]));
  }

  async write(clients: number, seconds: number): Promise<Load> {
    const leader = await this.#leader();
    return this.#call(
      'load',
      ...[`-endpoints=${leader.client}`, `-clients=${clients}`, `-seconds=${seconds}`],
      ...[`-conns=${Math.ceil(clients / 64)}`, `-bytes=${VALUE_BYTES}`],
    );
  }

  async watchGaps(): Promise<GapWatch> {
    const endpoints = this.#members.map(({ client }) => client).join(',');
    const args = ['gap', `-endpoints=${endpoints}`, `-clients=${GAP_CLIENTS}`];
    const child = spawn(this.#load, args, { stdio: ['pipe', 'pipe', 'ignore'] });
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    return {
      report: async () => {
        child.stdin.write('\n');
        return JSON.parse((await lines.next()).value ?? '') as Gap;
      },
      stop: async () => {
        child.kill('SIGKILL');
        await endOf(child);
      },
    };
  }

  async killLeader(): Promise<{ restart(): Promise<void> }> {
    const leader = await this.#leader();
    const child = this.#processes.get(leader.name);
    if (child === undefined) throw new Error(`unknown etcd member ${leader.name}`);
    child.kill('SIGKILL');
    await endOf(child);
    return {
      restart: async () => {
        this.#start(leader, this.#members, 'existing');
        await this.#ready(3);
      },
    };
  }

  async installSnapshot(): Promise<Install> {
    const leader = await this.#leader();
    await this.#call(
      'fill',
      ...[`-endpoints=${leader.client}`, `-count=${FILL_COUNT}`, `-bytes=${FILL_VALUE_BYTES}`],
    );
    await delay(2_000);
    const statuses = await this.#statuses();
    const follower = this.#members.find((member) => member.client !== leader.client);
    const status = statuses.find(({ endpoint }) => endpoint === follower?.client);
    const goal = statuses.find(({ endpoint }) => endpoint === leader.client);
    if (follower === undefined || status === undefined || goal === undefined)
      throw new Error('an etcd member does not respond');
    const fresh = await newMember('m4');
    const old = this.#processes.get(follower.name);
    await this.#call(
      'replace',
      ...[`-endpoints=${leader.client}`, `-remove=${status.id}`],
      ...[`-name=${fresh.name}`, `-peer=${fresh.peer}`],
    );
    old?.kill('SIGKILL');
    this.#processes.delete(follower.name);
    this.#members.splice(this.#members.indexOf(follower), 1, fresh);
    const startMs = performance.now();
    this.#start(fresh, this.#members, 'existing');
    await this.#call('caught', `-endpoints=${fresh.client}`, `-index=${goal.applied}`);
    const seconds = (performance.now() - startMs) / 1_000;
    return { seconds, megabytesPerSecond: fillMegabytes / seconds };
  }

  async close(): Promise<void> {
    for (const child of this.#processes.values()) {
      child.kill('SIGKILL');
      await endOf(child);
    }
    rmSync(this.#dir, { recursive: true, force: true });
  }

  #call<Result>(verb: string, ...args: string[]): Promise<Result> {
    return runJson<Result>(this.#load, [verb, ...args]);
  }

  #statuses(): Promise<MemberStatus[]> {
    return this.#call(
      'status',
      `-endpoints=${this.#members.map(({ client }) => client).join(',')}`,
    );
  }

  async #ready(count: number): Promise<void> {
    const untilMs = performance.now() + READY_MS_MAX;
    while (performance.now() < untilMs) {
      const statuses = await this.#statuses();
      if (statuses.filter(({ hasLeader }) => hasLeader).length >= count) return;
      await delay(100);
    }
    throw new Error(`etcd is not ready within ${READY_MS_MAX} ms: see ${this.#dir}/*.log`);
  }

  async #leader(): Promise<Member> {
    const untilMs = performance.now() + READY_MS_MAX;
    while (performance.now() < untilMs) {
      const leader = (await this.#statuses()).find((status) => status.leader);
      const member = this.#members.find(({ client }) => client === leader?.endpoint);
      if (member !== undefined) return member;
      await delay(50);
    }
    throw new Error('etcd has no leader');
  }

  #start(member: Member, all: readonly Member[], state: 'new' | 'existing'): void {
    const log = openSync(join(this.#dir, `${member.name}.log`), 'a');
    const args = [
      `--name=${member.name}`,
      `--data-dir=${join(this.#dir, member.name)}`,
      `--listen-client-urls=http://${member.client}`,
      `--advertise-client-urls=http://${member.client}`,
      `--listen-peer-urls=${member.peer}`,
      `--initial-advertise-peer-urls=${member.peer}`,
      `--initial-cluster=${all.map(({ name, peer }) => `${name}=${peer}`).join(',')}`,
      `--initial-cluster-state=${state}`,
      '--logger=zap',
      ...this.#flags,
    ];
    const child = spawn('etcd', args, {
      stdio: ['ignore', log, log],
      env: { PATH: process.env['PATH'] },
    });
    closeSync(log);
    this.#processes.set(member.name, child);
  }
}

async function newMember(name: string): Promise<Member> {
  const [client, peer] = [await freePort('127.0.0.1'), await freePort('127.0.0.1')];
  return { name, client: `127.0.0.1:${client}`, peer: `http://127.0.0.1:${peer}` };
}
