// Lists the services that an upgrade affects. docs/compatibility.md describes the same conflicts.

import { joinsDayAndWeekday } from '../../../model/cron.js';
import { isBuiltImage } from '../../../model/images.js';
import { readLabel } from '../../../model/labels.js';
import { RESTART_DELAY_MS } from '../../../model/restart-delay.js';
import { IMAGE_LABEL, type ServiceSpec } from '../../../model/service-model.js';
import type { Labels } from '../../../model/swarm-model.js';
import { hasHostName, resolveUpdate, START_FIRST_LEVEL } from '../../../model/update-config.js';

/** A shorter monitor period delays no script noticeably. */
const LONG_MONITOR_MS = 60_000;

interface ChangedDefault {
  readonly affects: (spec: ServiceSpec, swarmLabels: Labels) => boolean;
  readonly change: string;
  readonly setting: string;
}

/** Release 0.5 fills in a partial update config, so a stored `stop-first` may not be in the user's file. */
const mayStartFirst = ({ update, ...spec }: ServiceSpec) =>
  update?.order !== 'start-first' && resolveUpdate(spec).order === 'start-first';

const followsTag = ({ labels, task }: ServiceSpec) =>
  labels[IMAGE_LABEL]?.includes('@') === false &&
  task.container.image.includes('@') &&
  !isBuiltImage(task.container.image);

const CHANGES: readonly ChangedDefault[] = [
  {
    affects: (spec) => hasHostName(spec) && 'shoal.allow-from' in spec.labels,
    change: 'shoal.allow-from will also restrict the host names, so other clients get 403',
    setting:
      'to keep the site public, remove that label, and restrict the published port with shoal.bind or a firewall',
  },
  {
    affects: mayStartFirst,
    change: 'updates keep stopping the old task first, but only until the service is created again',
    setting:
      "under deploy.update_config, set 'order: stop-first' to keep that, or 'order: start-first' for updates without downtime",
  },
  {
    affects: (spec) => hasHostName(spec) && (spec.update?.failureAction ?? 'pause') === 'pause',
    change: 'a failed update will be rolled back by default',
    setting: "to pause it instead, set 'failure_action: pause' under deploy.update_config",
  },
  {
    affects: (spec) =>
      spec.mode.kind === 'replicated' &&
      resolveUpdate(spec, 'update', { defaultsToStopFirst: true }).order === 'start-first',
    change: 'a drain will start the replacement first, as updates do',
    setting: "to stop the old task first, set 'order: stop-first' under deploy.update_config",
  },
  {
    affects: followsTag,
    change: "'shoal stack deploy' will follow a moved image tag, which also runs a job again",
    setting: "to keep the digest, deploy with '--resolve-image never'",
  },
  {
    affects: ({ labels }) => joinsDayAndWeekday(readLabel('shoal.schedule', labels) ?? ''),
    change: 'the schedule will need both its day and its weekday to match, as in cron',
    setting:
      "to run on either, replace the star in shoal.schedule with a range, such as '1-31/2' for '*/2'",
  },
  {
    affects: ({ labels, task: { restart } }) =>
      restart?.delayMs === RESTART_DELAY_MS &&
      restart.condition !== 'none' &&
      !(IMAGE_LABEL in labels),
    change: 'the restart delay of 5 s can grow in a crash loop',
    setting: "for a fixed delay, set any other value, such as '--restart-delay 5001ms'",
  },
  {
    affects: ({ update, labels }) =>
      IMAGE_LABEL in labels && (update?.monitorMs ?? 0) >= LONG_MONITOR_MS,
    change: "'shoal stack deploy --wait' will also wait for the monitor period of new replicas",
    setting: "to return sooner, shorten 'monitor' under deploy.update_config",
  },
  {
    affects: ({ mode, labels }, swarmLabels) =>
      mode.kind === 'replicated' &&
      readLabel('shoal.volumes', labels) !== 'pinned' &&
      !('shoal.replace-after' in { ...swarmLabels, ...labels }),
    change: 'the tasks of a lost node will be replaced after 20 s',
    setting:
      "to replace them immediately, run 'shoal swarm update --label-add shoal.replace-after=0'",
  },
];

/** Returns the lines to print before the upgrade of a swarm that has this feature level. */
export function describeChangedDefaults(
  level: number,
  specs: readonly ServiceSpec[],
  swarmLabels: Labels,
): string[] {
  if (level >= START_FIRST_LEVEL) return [];
  const lines = CHANGES.flatMap(({ affects, change, setting }) => {
    const names = specs.filter((spec) => affects(spec, swarmLabels)).map(({ name }) => name);
    return names.length === 0 ? [] : [`  ${names.sort().join(', ')}: ${change}`, `    ${setting}`];
  });
  return lines.length === 0 ? [] : ['Changed defaults affect these services:', ...lines];
}
