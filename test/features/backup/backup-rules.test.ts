import t from 'tap';
import {
  failedBackups,
  missingBackups,
  overdueBackups,
  unconfirmedRebuild,
} from '../../../src/features/backup/core/backup-rules.ts';
import type { BackupStatus, ItemStatus } from '../../../src/features/backup/core/status.ts';
import type { RuleContext } from '../../../src/health/problems/core/rule.ts';
import { DEFAULT_SETTINGS } from '../../../src/model/backup/settings.ts';
import { makeContext } from '../../health/problems/context.ts';
import { ago, makeService, makeTask } from '../../health/problems/facts.ts';

const SWARM = { kind: 'swarm', name: 'swarm' };

const good = (item: string): ItemStatus => ({
  item,
  run: 1,
  isOverdue: false,
  ...(item.includes('.') && { service: item.split('.')[0]! }),
});
const failed = (item: string, error: string): ItemStatus => ({
  ...good(item),
  failure: { error, sinceMs: ago(60) },
});
const statusOf = (items: ItemStatus[], maintenanceError?: string): BackupStatus => ({
  mounts: [],
  run: 1,
  state: 'idle',
  items,
  maintenanceError,
});
const findFailed = (...status: Parameters<typeof statusOf>) =>
  failedBackups(makeContext({ backups: statusOf(...status) }));

t.test('a node that is no manager reports no problem of backups', async (t) => {
  const context = makeContext({ services: [makeService([])] });
  for (const rule of [failedBackups, overdueBackups, missingBackups])
    t.strictSame(rule(context), []);
});

t.test("each service has one problem, unless it shares the swarm's cause", async (t) => {
  const problems = findFailed([
    failed('db.1', 'no space'),
    failed('db.2', 'no task'),
    failed('swarm', 'outage'),
    failed('web.1', 'outage'),
    good('cache.1'),
  ]);
  t.strictSame(
    problems.map((one) => [one?.object, one?.text, one?.since]),
    [
      [
        { kind: 'service', name: 'db' },
        'the last backup of db.1, db.2 failed: no space',
        { ageMs: 60_000 },
      ],
      [SWARM, 'the last backup of swarm, web.1 failed: outage', { ageMs: 60_000 }],
    ],
  );
});

t.test('the evidence has the last good backup of the first five items', async (t) => {
  const success = { id: 'b', atMs: Date.UTC(2026, 2, 4, 3), method: 'dump', bytes: 1 } as const;
  const others = [2, 3, 4, 5, 6].map((slot) => failed(`db.${slot}`, 'x'));
  const [problem] = findFailed([{ ...failed('db.1', 'x'), success }, ...others]);
  t.match(problem?.text, /db\.5 and 1 more failed/);
  t.strictSame(problem?.evidence, [
    'the last good backup of db.1 is from 2026-03-04 03:00:00 UTC',
    ...[2, 3, 4, 5].map((slot) => `db.${slot} has no good backup`),
  ]);
});

t.test("a failed check is reported unless the swarm's own backup failed too", async (t) => {
  const textsBeside = (item: ItemStatus) => findFailed([item], 'locked').map((one) => one?.text);
  const check = 'checking or pruning the backup repository failed: locked';
  t.strictSame(textsBeside(good('swarm')), [check]);
  t.strictSame(textsBeside(failed('db.1', 'x')), ['the last backup of db.1 failed: x', check]);
  t.strictSame(textsBeside(failed('swarm', 'x')), ['the last backup of swarm failed: x']);
});

t.test('a missing backup names the replicas of each service that has ever started', async (t) => {
  const started = makeTask('shutdown', 60, {
    status: { state: 'shutdown', atMs: 0, message: '', container: { id: 'c', pid: 0 } },
  });
  const services = [
    makeService([started, makeTask('pending', 9)]),
    makeService([makeTask('pending', 9)], 1, {}, 'db'),
  ];
  const backups = statusOf([good('swarm'), good('db.1'), good('web.1')]);
  t.strictSame(
    missingBackups(makeContext({ backups, services })).map((one) => one?.text),
    ['no backup is configured for the data of web.1'],
  );
});

t.test('unsaved data is a failed backup once backups are configured', async (t) => {
  const mounts = (['saved', 'dump', 'pending', 'excluded', 'unsaved'] as const).flatMap((state) =>
    [state, `removed-${state}`].map((service) => ({
      service,
      target: '/d',
      state,
      items: [],
      remedy: 'dump it',
      ...(service.startsWith('removed') && { isExempt: true as const }),
    })),
  );
  const services = mounts
    .filter(({ service }) => !service.startsWith('removed'))
    .map(({ service }) => makeService([], 0, {}, service));
  const settings = { ...DEFAULT_SETTINGS, repository: '/backups' };
  const find = (more: Partial<BackupStatus>, isPublic = false) =>
    failedBackups({
      ...makeContext({ backups: { ...statusOf([]), ...more }, services }),
      isPublic,
    }).map((one) => [one?.code, one?.severity, one?.text, one?.evidence]);
  const problem = ['backup_failed', undefined, 'backups leave out data of unsaved'];
  t.strictSame(find({ settings, mounts }), [[...problem, ['/d of unsaved: dump it']]]);
  t.strictSame(find({ settings, mounts }, true), [[...problem, []]], 'paths are private');
  t.strictSame(find({ settings, mounts: mounts.slice(0, 8) }), []);
  t.strictSame(find({ settings }), []);
  t.strictSame(find({ mounts }), []);
});

t.test('a rebuilt swarm is reported until its label is removed', async (t) => {
  const find = (labels: Record<string, string>) => {
    const labelled = [{ scope: 'swarm', labels }] as unknown as RuleContext['labelled'];
    return unconfirmedRebuild({ ...makeContext({}), labelled });
  };
  t.match(find({ 'shoal.rebuilt': 'true' }), [
    { code: 'rebuild_unconfirmed', remedy: /--label-rm shoal\.rebuilt/ },
  ]);
  t.strictSame(find({}), []);
});

t.test('a doubtful dump is a note, whose details are private', async (t) => {
  const items = [good('swarm'), { ...good('db.1'), warnings: ['small'] }];
  const backups = { ...statusOf(items), settings: { ...DEFAULT_SETTINGS, repository: '/backups' } };
  const find = (isPublic: boolean) =>
    missingBackups({ ...makeContext({ backups }), isPublic }).map((one) => [
      one?.code,
      one?.text,
      one?.evidence,
    ]);
  const problem = ['backup_missing', 'the backup of db.1 may be incomplete'];
  t.strictSame(find(false), [[...problem, ['db.1: small']]]);
  t.strictSame(find(true), [[...problem, []]]);
});
