/**
 * Tests the verdicts of scenarios on real programs, each in a safe and a known-unsafe configuration.
 *
 * SHOAL_CONSISTENCY_CASES selects cases, such as `nginx,sqlite/unsafe`. SHOAL_CONSISTENCY_RUNS sets how often they run.
 */
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { startScenario } from '../e2e/support/compose-scenario.ts';
import { scratch } from '../e2e/support/lab.ts';
import { skipWithoutBpf } from '../support/bpf.ts';
import { skipUnless } from '../support/prerequisites.ts';

type Report = Awaited<ReturnType<ReturnType<typeof startScenario>['result']>>['report'];

interface Program {
  readonly needs: readonly string[];
  /** The values of `SETTING` in its compose file. */
  readonly safe: string;
  readonly unsafe: string;
  /** Exactly these metrics fail in the unsafe configuration. */
  readonly fails: readonly string[];
  /** Why the unsafe configuration ends early, if it does. */
  readonly stops?: RegExp;
  check?(t: Test, report: Report, isSafe: boolean): void;
}

function checkLossInPartition(t: Test, { audit, faults: [fault] }: Report, isSafe: boolean): void {
  if (isSafe) return;
  const during = audit!.lost.filter(({ atMs }) => atMs > fault!.fromMs && atMs < fault!.toMs);
  t.strictSame(
    [...new Set(during.map(({ place }) => place))],
    [`in ${fault!.tasks}`],
    'the isolated primary lost them',
  );
}

const PROGRAMS: Readonly<Record<string, Program>> = {
  etcd: {
    needs: ['etcd', 'etcdctl'],
    safe: 'l',
    unsafe: 's',
    fails: ['reads.stale'],
    check(t, { audit, faults: [fault] }, isSafe) {
      const places = audit!.anomalies!.map(({ evidence }) => evidence.at(-1)?.place);
      t.equal(places.includes(`in ${fault!.tasks}`), !isSafe, 'stale reads on the isolated member');
      t.equal(fault!.fault.between?.sides[1]?.length, 2, 'the topology has all three services');
    },
  },
  sentinel: {
    needs: ['redis-server', 'redis-cli'],
    safe: 'all',
    unsafe: 'none',
    fails: ['writes.lost'],
    check: checkLossInPartition,
  },
  'sentinel-reads': {
    needs: ['redis-server', 'redis-cli'],
    safe: 'all',
    unsafe: 'writes',
    fails: ['reads.dirty'],
    check(t, { audit, faults: [fault] }, isSafe) {
      const dirty = audit!.anomalies!.filter(({ kind }) => kind === 'dirty');
      const reads = dirty.flatMap(({ evidence }) =>
        evidence.filter(({ kind, hasValue }) => kind === 'read' && hasValue),
      );
      t.strictSame(
        [...new Set(reads.map(({ place }) => place))],
        isSafe ? [] : [`in ${fault!.tasks}`],
        'the isolated primary showed them',
      );
    },
  },
  'etcd-restart': {
    needs: ['etcd', 'etcdctl'],
    safe: '/mnt',
    unsafe: '/media',
    fails: ['members.missing', 'exits.unexplained'],
    stops: /^not healed within 120s: etcd\.3 /,
    check(t, { members, exits: [killed, ...crashes] }, isSafe) {
      t.strictSame(
        members.flatMap(({ name, missing }) => (missing ? name : [])),
        isSafe ? [] : ['etcd.3'],
      );
      t.match(killed, { task: 'etcd.3', exitCode: 137, cause: /^kill / });
      t.equal(crashes.length === 0, isSafe);
      if (!isSafe) t.match(crashes[0]?.log?.join('\n'), /already been bootstrapped|out of range/);
    },
  },
  'redis-replica': {
    needs: ['redis-server', 'redis-cli'],
    safe: 'no',
    unsafe: 'yes',
    fails: ['writes.reappeared'],
  },
  'redis-disk-full': {
    needs: ['redis-server', 'redis-cli', 'mkfs.ext4', '/dev/loop-control', '/dev/fuse'],
    safe: 'always',
    unsafe: 'everysec',
    fails: ['writes.lost'],
    check: (t, { audit, faults: [full] }) =>
      t.ok(
        audit!.lost.every(({ atMs }) => atMs < full!.toMs),
        'later writes are kept',
      ),
  },
  postgres: {
    needs: ['/usr/lib/postgresql/15/bin/postgres'],
    safe: 'on',
    unsafe: 'local',
    fails: ['writes.lost'],
    check: checkLossInPartition,
  },
  mosquitto: {
    needs: ['/usr/sbin/mosquitto', 'mosquitto_pub'],
    safe: 'false',
    unsafe: 'true',
    fails: ['replicas.diverged', 'writes.lost'],
    check: (t, { measurements }) =>
      t.ok(measurements['reads.stale'], 'reads are stale in either case'),
  },
  nginx: {
    needs: ['/usr/sbin/nginx', '/usr/sbin/dnsmasq', 'curl'],
    safe: '--use-stale-cache',
    unsafe: '--cache-size=150',
    fails: ['writes.failed'],
    check: (t, { faults: [fault] }) =>
      t.ok(fault!.fault.affected?.count, 'the proxy sent queries during the fault'),
  },
  mariadb: {
    needs: ['/usr/sbin/mariadbd', 'mariadb'],
    safe: 'primary key',
    unsafe: 'not null',
    fails: ['writes.duplicated'],
  },
  sqlite: {
    needs: ['sqlite3', 'mkfs.ext4', '/dev/loop-control'],
    safe: 'full',
    unsafe: 'normal',
    fails: ['writes.lost'],
    check: (t, { audit, faults: [fault] }) =>
      t.ok(
        audit!.lost.every(({ atMs }) => atMs < fault!.toMs),
        'later writes are kept',
      ),
  },
};

const REPORTS = join(packageRoot(), '.shoal/consistency');
const RUNS = Number(process.env['SHOAL_CONSISTENCY_RUNS'] ?? 5);
if (!(RUNS >= 1)) throw new Error('SHOAL_CONSISTENCY_RUNS must be a positive number');

/** One run of all programs takes 15 minutes, so they are divided between two release parts. */
type Part = 'quorum' | 'servers';
const partOf = (name: string): Part => (/^(etcd|sentinel)/.test(name) ? 'quorum' : 'servers');

function selectCases(part: Part) {
  const names = Object.keys(PROGRAMS).filter((name) => partOf(name) === part);
  const all = names.flatMap((name) =>
    (['unsafe', 'safe'] as const).map((mode) => ({ name, mode })),
  );
  return (
    process.env['SHOAL_CONSISTENCY_CASES']?.split(',').flatMap((word) => {
      const found = all.filter(({ name, mode }) => word === name || word === `${name}/${mode}`);
      if (found.length > 0) return found;
      throw new Error(`consistency-${part} has no case '${word}': use ${names.join(', ')}`);
    }) ?? all
  );
}

/** Sentinel runs the guide's template, unchanged. */
function findScenario(t: Test, name: string): string {
  const folder = join(packageRoot(), 'test/apps/consistency');
  if (!name.startsWith('sentinel')) return join(folder, name, 'scenario.yml');
  const guide = readFileSync(join(packageRoot(), 'docs/partition-tests.md'), 'utf8');
  const dir = scratch(t);
  cpSync(join(folder, 'sentinel'), dir, { recursive: true });
  writeFileSync(join(dir, 'template.yml'), /```yaml\n(compose: [^`]+)/.exec(guide)![1]!);
  return join(dir, 'template.yml');
}

export function testVerdicts(t: Test, part: Part): void {
  const cases = selectCases(part);
  mkdirSync(REPORTS, { recursive: true });
  for (let run = 1; run <= RUNS; run++)
    for (const { name, mode } of cases) {
      const program = PROGRAMS[name]!;
      const skip = skipUnless('lab', ...program.needs) || skipWithoutBpf();
      t.test(`${name}/${mode}, run ${run}`, { skip }, async (t) => {
        const path = join(REPORTS, `${name}-${mode}`);
        const args = [findScenario(t, name), '--html', `${path}.html`, '--history', `${path}.edn`];
        const running = startScenario(t, args, undefined, { SETTING: program[mode] });
        const { code, stderr, report } = await running.result();
        t.comment(stderr);
        const stops = (mode === 'unsafe' && program.stops) || /^$/;
        if (
          !t.match(report.stoppedBy ?? '', stops) ||
          !t.equal(report.audit?.inconclusive, undefined)
        )
          return;
        const fails = mode === 'safe' ? [] : program.fails;
        t.equal(code, Math.sign(fails.length));
        t.strictSame(
          report.verdicts.filter(({ passed }) => !passed).map(({ assertion }) => assertion),
          fails.map((metric) => `${metric} == 0`),
        );
        for (const metric of fails) t.ok(report.measurements[metric], `${metric} was measured`);
        t.equal(report.measurements['reads.unexpected'], 0);
        t.equal(
          readFileSync(`${path}.edn`, 'utf8').match(/:type :ok, :f :add/g)?.length,
          report.audit!.acknowledged,
        );
        program.check?.(t, report, mode === 'safe');
        t.strictSame(running.labs(), []);
      });
    }
}
