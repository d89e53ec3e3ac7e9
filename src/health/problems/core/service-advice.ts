/** Decides when a remedy may suggest a restart or a rollback. Both are harmful unless the cause is in the service's tasks. */

import type { DetectedProblem } from '../../../model/problem-codes.ts';
import { listNetworks, type ServiceSpec } from '../../../model/service-model.ts';
import { canonicalJson, normalTask } from '../../../model/spec-changes.ts';
import { isSharedAndWritable } from '../../../model/update-config.ts';
import { readUpdateState } from '../../../model/updates/verdict.ts';
import type { ServiceFacts } from './facts.ts';
import type { RuleContext } from './rule.ts';
import { isPlainWord, listWords } from './words.ts';

/** An older update is not suspected of causing a failure. */
const RECENT_UPDATE_MS = 3_600_000;

export type OfService = { context: RuleContext; service: ServiceFacts };

export const joinAdvice = (...parts: (string | false | undefined)[]) =>
  parts.filter(Boolean).join('; ');

export const readLogs = ({ name }: ServiceFacts) => `read 'shoal service logs --tail 20 ${name}'`;

/** Marks a problem that another service may have caused. */
export const symptomOf = (
  service: ServiceFacts,
  nextStep = `if ${service.name} still fails then, ${readLogs(service)}`,
): NonNullable<DetectedProblem['symptom']> => ({ serviceId: service.id, nextStep });

export const writesData = ({ stored }: ServiceFacts): boolean =>
  stored?.spec.task.container.mounts?.some(isSharedAndWritable) ?? false;

const namesOf = (services: readonly ServiceFacts[]) => listWords(services.map(({ name }) => name));

export const adviseOnRestart = ({ service: { name } }: OfService): string =>
  `'shoal service update --force ${name}' replaces its tasks`;

/** A task that does not respond may be waiting for another service, and its successor would wait too. */
export function adviseOnHang(f: OfService): string {
  const servers = f.context.dependenciesOf(f.service.id);
  return servers.length === 0
    ? adviseOnRestart(f)
    : `${f.service.name} may be waiting for ${namesOf(servers)}: look there for locks and slow requests before you restart anything`;
}

/** A restart with `--force` is not a new version. */
const versionOf = ({ task }: ServiceSpec) => canonicalJson(normalTask({ ...task, forceUpdate: 0 }));

/** Suggests undoing an update that has not completed. */
export function adviseOnRollback({ context, service }: OfService): string | undefined {
  const { name, id, stored, tasks } = service;
  const { state, hold } = stored?.updateStatus ?? {};
  if (stored?.isReturning || hold !== undefined || state?.startsWith('rollback')) return undefined;
  if (stored?.standings?.previous === 'failed') return undefined;
  const finding = stored?.updateStatus?.verdict.finding;
  if (finding?.cause === 'rollback-refused') return undefined;
  const undo = `'shoal service rollback ${name}' undoes the update`;
  const hasStarted = tasks.some(
    (task) =>
      service.isCurrent(task) &&
      (task.runningAtMs !== undefined || ['starting', 'failed'].includes(task.status.state)),
  );
  if (!hasStarted) return undo;
  if (writesData(service))
    return 'the new version may have migrated its volumes, so roll back only if the previous one can still read them';
  const stores = context.dependenciesOf(id).filter(writesData);
  return stores.length === 0
    ? undo
    : `${undo}, which is safe only if it has not migrated the data in ${namesOf(stores)}`;
}

/** Suggests a rollback if the last update is unfinished, or has recently changed what the tasks run. */
export function adviseOnLastUpdate(f: OfService): string | undefined {
  if (f.service.stored === undefined) return undefined;
  const { spec, previousSpec, updateStatus, updatedAtMs } = f.service.stored;
  if (previousSpec === undefined || versionOf(previousSpec) === versionOf(spec)) return undefined;
  const advice = adviseOnRollback(f);
  if (['updating', 'paused'].includes(readUpdateState(updateStatus) ?? '')) return advice;
  const ageMs = f.context.atMs - (updateStatus?.startedAtMs ?? updatedAtMs);
  if (advice === undefined || ageMs > RECENT_UPDATE_MS) return undefined;
  return `if this began with its recent update, ${advice}`;
}

const networksOf = (spec: ServiceSpec | undefined) => (spec ? listNetworks(spec) : []);

export const isOnNetwork = ({ stored }: ServiceFacts, id: string) =>
  networksOf(stored?.spec).some(({ target }) => target === id);

/** Returns the command that restores a common network, if the last update of one of the two services has removed it. */
export function adviseOnLostNetwork(f: OfService, server: ServiceFacts): string | undefined {
  const restore = (left: ServiceFacts, stayed: ServiceFacts) => {
    const lost = networksOf(left.stored?.previousSpec).find(
      ({ target }) => isOnNetwork(stayed, target) && !isOnNetwork(left, target),
    );
    const network = lost && f.context.labelled.find(({ id }) => id === lost.target)?.name;
    const aliases = lost?.aliases ?? [];
    if (network === undefined || ![network, ...aliases].every(isPlainWord)) return undefined;
    const value = [`name=${network}`, ...aliases.map((alias) => `alias=${alias}`)].join();
    return `${left.name} has left their common network: run 'shoal service update --network-add ${value} ${left.name}'`;
  };
  return restore(server, f.service) ?? restore(f.service, server);
}
