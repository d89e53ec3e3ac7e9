/** The message of an update that is held because requests fail (ADR 65). */
import type { ServiceObject } from './service-model.js';
import { writeReason } from './task-reasons.js';
import { isRollingBack } from './update-config.js';

const FINDINGS = {
  comparing: 'the versions are being compared',
  trial: 'the previous version gets all requests for a few seconds, for comparison',
  bothFail: 'the previous version fails too, so check the services that it depends on',
  inconclusive: 'neither version is known to do better',
  noOldTask: 'no task of the previous version is left for comparison',
  restoredFails: 'only the restored version is running',
  restoredIsWorse: 'the restored version does worse than the one that it replaces',
} as const;

export type HoldCause = keyof typeof FINDINGS;

export function adviseOnHold(service: ServiceObject): string {
  const { name } = service.spec;
  const back = service.previousSpec
    ? `to ${isRollingBack(service) ? 'undo the rollback' : 'go back'}, run 'shoal service rollback ${name}'`
    : 'otherwise deploy a version that works';
  return `it resumes when the errors end; to continue anyway, run 'shoal service update --label-add shoal.ready-timeout=off ${name}'; ${back}`;
}

export const describeHold = (service: ServiceObject, cause: HoldCause): string =>
  writeReason('held', {
    what: isRollingBack(service) ? 'rollback' : 'update',
    finding: FINDINGS[cause],
    remedy: adviseOnHold(service),
  });
