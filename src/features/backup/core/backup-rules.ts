import { listSome } from '../../../base/list-some.ts';
import { exactly, type Rule, type RuleContext, SWARM } from '../../../health/problems/core/rule.ts';
import { CONFIRM_REBUILD } from '../../../model/backup/settings.ts';
import { formatUtc } from '../../../model/cron.ts';
import { readLabel } from '../../../model/labels.ts';
import { defineProblems } from '../../../model/problem-texts.ts';
import { listUnsaved, type MountStatus } from './inventory.ts';
import type { BackupStatus, ItemStatus } from './status.ts';

declare module '../../../health/problems/core/facts.ts' {
  interface Facts {
    /** Only managers know it. */
    readonly backups?: BackupStatus | undefined;
  }
}

const NAMES_MAX = 5;

const createProblem = defineProblems({
  'backup_failed/item': (f: { names: string; cause: string }) => ({
    text: `the last backup of ${f.names} failed${f.cause}`,
    remedy: "see 'shoal backup ls', fix the cause, and retry with 'shoal backup run'",
  }),
  'backup_failed/maintenance': (f: { cause: string }) => ({
    text: `checking or pruning the backup repository failed${f.cause}`,
    remedy: "check the repository with restic, and retry with 'shoal backup run'",
  }),
  'backup_failed/damage': (_: object) => ({
    text: 'the backup repository is damaged, so backups may not restore',
    remedy:
      "find the damage with 'restic check --read-data', repair or replace the repository, and run 'shoal backup run'",
  }),
  rebuild_unconfirmed: (_: object) => ({
    text: 'this swarm was rebuilt from a backup, so its backups, heartbeats and scheduled jobs are held',
    remedy: CONFIRM_REBUILD,
  }),
  backup_overdue: (f: { names: string }) => ({
    text: `the backup of ${f.names} is overdue`,
    remedy: "see 'shoal backup ls', and start one with 'shoal backup run'",
  }),
  backup_missing: (f: { names: string }) => ({
    text: `no backup is configured for the data of ${f.names}`,
    remedy: "configure one with 'shoal backup setup REPOSITORY --password-file FILE'",
  }),
  'backup_failed/unsaved': (f: { names: string; evidence: readonly string[] }) => ({
    text: `backups leave out data of ${f.names}`,
    remedy:
      "'shoal backup ls' shows how to include each mount; list those that need no backup in the label shoal.backup.exclude",
    evidence: f.evidence,
  }),
  'backup_missing/dump': (f: { names: string; evidence: readonly string[] }) => ({
    text: `the backup of ${f.names} may be incomplete`,
    remedy: "see 'shoal backup ls', and test it with 'shoal backup restore --scratch SERVICE'",
    evidence: f.evidence,
  }),
});

const listNames = (items: readonly ItemStatus[]) =>
  listSome(
    items.map(({ item }) => item),
    NAMES_MAX,
  );

/** Errors can have paths, the repository's address and the output of a dump command. */
const describeCause = ({ isPublic }: RuleContext, error: string) => (isPublic ? '' : `: ${error}`);

const listLastSuccesses = (items: readonly ItemStatus[]) =>
  items
    .slice(0, NAMES_MAX)
    .map(({ item, success }) =>
      success
        ? `the last good backup of ${item} is from ${formatUtc(success.atMs)}`
        : `${item} has no good backup`,
    );

export const failedBackups: Rule = (context) => [
  ...reportFailures(context),
  ...(context.backups?.settings ? reportUnsaved(context.backups.mounts, context.isPublic) : []),
];

export const unconfirmedRebuild: Rule = ({ labelled }) =>
  labelled.some(({ scope, labels }) => scope === 'swarm' && readLabel('shoal.rebuilt', labels))
    ? [createProblem('rebuild_unconfirmed', {})]
    : [];

/** Reports one problem per service. A cause that also failed the swarm's own backup, such as an outage, is reported once. */
const reportFailures: Rule = (context) => {
  const { items = [], maintenanceError, rotation } = context.backups ?? {};
  const common = items.find(({ item }) => item === 'swarm')?.failure?.error;
  const groups = new Map<string | undefined, ItemStatus[]>();
  for (const one of items)
    if (one.failure)
      groups
        .getOrInsertComputed(one.failure.error === common ? undefined : one.service, () => [])
        .push(one);
  const problems = Array.from(groups, ([name, failed]) => {
    const { error = '', sinceMs } = failed[0]?.failure ?? {};
    return {
      ...createProblem('backup_failed/item', {
        names: listNames(failed),
        cause: describeCause(context, error),
      }),
      object: name === undefined ? SWARM : { kind: 'service' as const, name },
      since: exactly(context, sinceMs),
      evidence: listLastSuccesses(failed),
    };
  });
  // As a failure, it is sent even while an alert about the swarm's own backup is open.
  if (rotation?.isDamaged)
    return [{ ...createProblem('backup_failed/damage', {}), severity: 'failure' }, ...problems];
  if (maintenanceError === undefined || groups.has(undefined)) return problems;
  const cause = describeCause(context, maintenanceError);
  return [...problems, createProblem('backup_failed/maintenance', { cause })];
};

export const overdueBackups: Rule = ({ backups }) => {
  const overdue = backups?.items.filter(({ isOverdue }) => isOverdue) ?? [];
  if (overdue.length === 0) return [];
  return [
    {
      ...createProblem('backup_overdue', { names: listNames(overdue) }),
      evidence: listLastSuccesses(overdue),
    },
  ];
};

/** A service whose first tasks are still waiting has written nothing yet. */
export const missingBackups: Rule = ({ backups, services, isPublic }) => {
  if (backups === undefined) return [];
  const started = new Set(
    services
      .filter(({ tasks }) => tasks.length === 0 || tasks.some(({ status }) => status.container))
      .map(({ name }) => name),
  );
  const hasStarted = ({ service = '' }: { readonly service?: string }) => started.has(service);
  if (backups.settings !== undefined) return reportDoubtful(backups.items, isPublic);
  const pinned = backups.items.filter(hasStarted);
  if (pinned.length === 0) return [];
  return [createProblem('backup_missing', { names: listNames(pinned) })];
};

/** Pending mounts are not reported: the next run saves them, or fails. */
function reportUnsaved(mounts: readonly MountStatus[], isPublic: boolean) {
  const unsaved = listUnsaved(mounts);
  if (unsaved.length === 0) return [];
  const names = listSome([...new Set(unsaved.map(({ service }) => service))], NAMES_MAX);
  const evidence = unsaved
    .slice(0, isPublic ? 0 : NAMES_MAX)
    .map(({ service, target, remedy }) => `${target} of ${service}: ${remedy}`);
  return [createProblem('backup_failed/unsaved', { names, evidence })];
}

function reportDoubtful(items: readonly ItemStatus[], isPublic: boolean) {
  const doubtful = items.filter(({ warnings }) => warnings !== undefined);
  if (doubtful.length === 0) return [];
  const evidence = doubtful
    .flatMap(({ item, warnings = [] }) => warnings.map((text) => `${item}: ${text}`))
    .slice(0, isPublic ? 0 : NAMES_MAX);
  return [createProblem('backup_missing/dump', { names: listNames(doubtful), evidence })];
}
