/** Tells `service inspect` what the next update will do with a task that does not become ready. */
import type { ServiceSpec } from '../service-model.ts';
import { type EffectiveUpdate, hasWritableVolume } from '../update-config.ts';
import {
  decideOverdue,
  type OverdueFacts,
  type OverduePolicy,
  readExplicitTimeoutMs,
} from './overdue.ts';

export type UnreadyAction = EffectiveUpdate['failureAction'] | 'hold' | 'accept';

export function readRollbackPolicy(
  spec: ServiceSpec,
  { failureAction }: EffectiveUpdate,
): OverduePolicy['rollback'] {
  if (failureAction !== 'rollback') return 'none';
  return spec.update?.failureAction === undefined ? 'default' : 'explicit';
}

/** Runs the leader's own rules on an idle, overdue task whose predecessor worked. */
export function forecastUnready(
  spec: ServiceSpec,
  config: EffectiveUpdate,
  symptom: OverdueFacts['symptom'],
): UnreadyAction {
  const explicitMs = readExplicitTimeoutMs(spec.labels);
  if (explicitMs !== undefined) return explicitMs === 0 ? 'accept' : config.failureAction;
  const previous = config.order === 'start-first' ? 'serves' : 'stopped';
  const decision = decideOverdue(
    { symptom, previous, ageMs: Infinity, erringMs: Infinity, isWorking: false },
    {
      hasVolume: hasWritableVolume(spec.task.container),
      rollback: readRollbackPolicy(spec, config),
    },
  );
  return decision === 'fail' ? config.failureAction : 'hold';
}
