/**
 * Imposes known limits on the path from node1 to node2, and checks the diagnosis of `bench mesh`. A wrong limit fails
 * its case. "Unknown" is never wrong, but may be the result of only one case.
 *
 * Each case prints its rows as JSON, from which `test/bench/recorded-limits.json` is taken.
 */
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { readOrEmpty } from '../../src/base/io/read-or-empty.ts';
import { readResult, resultLabel } from '../../src/bench/cli/result.ts';
import type { LikelyLimit } from '../../src/bench/core/limit.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { scratch, shoalArgv, TestLab } from './support/lab.ts';
import { must, run } from './support/process.ts';

interface Case {
  readonly name: string;
  /** The rate of the switch's port towards each node, in Mbit/s. */
  readonly rates?: Readonly<Record<string, number>>;
  /** A rule for the switch. */
  readonly rule?: string;
  readonly isRelayed?: true;
  readonly isThrottled?: true;
  /** The limits that are right from node1 to node2, and in the other direction if they differ. */
  readonly right: readonly LikelyLimit[];
  readonly rightBack?: readonly LikelyLimit[];
}

const TEN = { node1: 10, node2: 10 };
const CASES: readonly Case[] = [
  { name: 'a rate limit', rates: { node1: 5, node2: 5 }, right: ['underlay'] },
  { name: 'an asymmetric link', rates: { node1: 20, node2: 2 }, right: ['underlay'] },
  {
    name: 'a rate limit and 5 % loss',
    rates: TEN,
    rule: 'meta l4proto { tcp, udp } th dport { 4789, 7947 } numgen random mod 100 < 5 drop',
    right: ['underlay', 'loss'],
  },
  {
    name: 'a policer for VXLAN',
    rates: TEN,
    rule: 'udp dport 4789 limit rate over 250 kbytes/second burst 32 kbytes drop',
    right: ['overlay-drops'],
  },
  {
    name: 'a closed underlay port',
    rates: TEN,
    rule: 'meta l4proto { tcp, udp } th dport 7947 drop',
    right: ['network'],
  },
  { name: 'a CPU quota', isThrottled: true, right: ['receiver-cpu'], rightBack: ['sender-cpu'] },
  // This is last, because the path takes time to become direct again.
  { name: 'a slow relay', rates: { ...TEN, node3: 2.5 }, isRelayed: true, right: ['detour'] },
];

const WAIT_MS = 120_000;
const IS_V2 = existsSync('/sys/fs/cgroup/cgroup.procs');
const CPU_ROOT = IS_V2 ? '/sys/fs/cgroup' : '/sys/fs/cgroup/cpu';
/** Of each 100 ms. Much more lets the receiver keep up with the sender of a busy host. */
const QUOTA_US = 3000;

/** Limits a process and its future children. @returns A function that lifts the limit. */
function throttle(pid: number): () => void {
  const membership = IS_V2 ? /^0::(.*)$/m : /^\d+:cpu(?:,cpuacct)?:(.*)$/m;
  const home = join(CPU_ROOT, membership.exec(readOrEmpty(`/proc/${pid}/cgroup`))![1]!);
  const cgroup = join(CPU_ROOT, `shoal-test-quota-${process.pid}`);
  mkdirSync(cgroup);
  const lift = () => {
    for (const member of readOrEmpty(join(cgroup, 'cgroup.procs')).split('\n').filter(Boolean))
      writeFileSync(join(home, 'cgroup.procs'), member);
    rmdirSync(cgroup);
  };
  try {
    writeFileSync(join(cgroup, IS_V2 ? 'cpu.max' : 'cpu.cfs_quota_us'), String(QUOTA_US));
    writeFileSync(join(cgroup, 'cgroup.procs'), String(pid));
  } catch (error) {
    lift();
    throw error;
  }
  return lift;
}

t.test(
  'bench mesh names the right limit, or none',
  { skip: skipUnless('lab', 'g++'), timeout: 1_200_000 },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 3, managers: 1 });
    const folder = scratch(t);
    const { prefix } = await lab.lab.status();
    const onSwitch = (...argv: string[]) =>
      must(['ip', 'netns', 'exec', `${prefix}-wire`, ...argv]);
    // Without this, a rule would drop whole GSO batches instead of packets.
    const setSegments = async (count: number) => {
      for (const { name } of lab.lab.nodes)
        await lab.on(name, 'ip', 'link', 'set', 'eth0', 'gso_max_segs', String(count));
    };
    const pair = ['node1', 'node2'].map((name) => lab.address(name)).join(', ');
    const unknown: string[] = [];

    for (const { name, rates = {}, rule, isRelayed, isThrottled, right, rightBack } of CASES)
      await t.test(name, { timeout: 400_000 }, async (t) => {
        await setSegments(isThrottled ? 65_535 : 1);
        for (const [node, mbit] of Object.entries(rates)) {
          const tbf = `dev p-${node} root tbf rate ${mbit}mbit burst 16k latency 50ms`.split(' ');
          await onSwitch('tc', 'qdisc', 'add', ...tbf);
          t.teardown(() => onSwitch('tc', 'qdisc', 'del', 'dev', `p-${node}`, 'root'));
        }
        const cut = `ip saddr { ${pair} } ip daddr { ${pair} } udp dport 4789 drop`;
        const filter = isRelayed ? cut : rule;
        if (filter) {
          const chain = `chain f { type filter hook forward priority 0; ${filter}; }`;
          await onSwitch('nft', `table bridge limits { ${chain}; }`);
          t.teardown(() => onSwitch('nft', 'delete table bridge limits'));
        }
        if (isRelayed)
          for (const node of ['node1', 'node2'])
            await until('a relayed path', WAIT_MS, async () =>
              (await lab.status(node)).paths.some(({ transport }) => transport === 'relay'),
            );
        if (isThrottled) t.teardown(throttle(lab.lab.node('node2').agent!.pid));

        const path = join(folder, 'result.json');
        const flags = ['--nodes', 'node1,node2', '--time-limit', '5m', '--json', path];
        const { code, stdout, stderr } = await run([...shoalArgv, 'bench', 'mesh', ...flags], {
          env: lab.lab.envOf('node1'),
          timeoutMs: 360_000,
        });
        if (code !== 0) throw new Error(stderr + stdout);
        t.comment(stdout);
        const { rows } = readResult(path, 'mesh');
        t.equal(rows.length, 2);
        for (const row of rows) {
          t.comment(JSON.stringify({ case: name, ...row }));
          const allowed = (row.from === 'node2' && rightBack) || right;
          t.ok(row.evidence, 'both nodes report evidence');
          t.ok(
            row.limit === undefined || allowed.some((limit) => limit === row.limit),
            `${resultLabel(row)}: ${row.limit ?? 'unknown'}`,
          );
        }
        if (rows.some(({ limit }) => limit === undefined)) unknown.push(name);
      });
    t.ok(unknown.length <= 1, `cases without a diagnosis: ${unknown.join('; ') || 'none'}`);
  },
);
