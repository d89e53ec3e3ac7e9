import type { TaskObject } from '../../../model/service-model.ts';
import type { NodeReport, NonListeningTask } from '../wire/node-report.ts';

/** Returns the ids of the tasks whose health a report describes. */
export const listReportedTasks = ({ failingTasks, oomKills = [] }: NodeReport): string[] => [
  ...failingTasks,
  ...oomKills.map(({ task }) => task),
];

/** Removes what a report says about the health of tasks that the managers have not assigned to its node (ADR 98). */
export function limitToOwnTasks(
  report: NodeReport,
  own: readonly Pick<TaskObject, 'id' | 'serviceName'>[],
): NodeReport {
  const ids = new Set<string>(own.map(({ id }) => id));
  const services = new Set(own.map(({ serviceName }) => serviceName));
  const isOwn = ({ service }: NonListeningTask) => services.has(service);
  const { failingTasks, oomKills, deafTasks, deafRoutes, unboundUdpTasks } = report;
  return {
    ...report,
    failingTasks: failingTasks.filter((id) => ids.has(id)),
    oomKills: oomKills?.filter(({ task }) => ids.has(task)),
    deafTasks: deafTasks.filter(isOwn),
    deafRoutes: deafRoutes?.filter(isOwn),
    unboundUdpTasks: unboundUdpTasks?.filter(isOwn),
  };
}
