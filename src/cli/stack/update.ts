import { createHash } from 'node:crypto';
import {
  IMPORT_CONSTRAINT_LABEL,
  lostImportConstraint,
  type Placed,
} from '../../model/import-pin.js';
import { type Json, type ServiceJson, withContainer } from '../client/docker-json.js';
import type { SwarmApi } from '../client/swarm-api.js';
import type { PlannedService } from './step.js';
import { findFinalFailure } from './wait.js';

/** Label of a job that runs once: the hash of the spec that it was deployed with. */
const SPEC_HASH_LABEL = 'shoal.stack.spec-hash';

type Print = (line: string) => void;

/** Creates a service of a stack, or updates the present one. */
export async function deployService(
  api: SwarmApi,
  service: PlannedService,
  auth: string | undefined,
  print: Print,
): Promise<void> {
  const { name, present, runsOnce } = service;
  const hash = runsOnce && isJob(service.spec) ? hashOf(service.spec) : undefined;
  const spec = hash === undefined ? service.spec : withLabel(service.spec, SPEC_HASH_LABEL, hash);
  if (present === undefined) {
    print(`Creating service ${name}`);
    await api.createService(spec, auth);
    return;
  }
  const hasFailed = runsOnce && (await findFinalFailure(api, present)) !== undefined;
  // Every update starts a job again, even one that changes nothing.
  if (hash !== undefined && hash === present.Spec.Labels?.[SPEC_HASH_LABEL] && !hasFailed) {
    print(`Keeping job ${name}: it is unchanged and runs once`);
    return;
  }
  print(`Updating service ${name} (id: ${present.ID})`);
  // A change of this counter replaces all tasks, which runs a failed service again.
  const ForceUpdate = (present.Spec.TaskTemplate.ForceUpdate ?? 0) + (hasFailed ? 1 : 0);
  const kept = withImportConstraint(spec, present, print);
  await api.updateService(present, withContainer(kept, {}, { ForceUpdate }), auth);
}

const isJob = (spec: Json) =>
  Object.keys(spec['Mode'] as Json).some((mode) => mode.endsWith('Job'));

const hashOf = (spec: Json) => createHash('sha256').update(JSON.stringify(spec)).digest('hex');

export function withLabel(spec: Json, label: string, value: string): Json {
  return { ...spec, Labels: { ...(spec['Labels'] as Json), [label]: value } };
}

const placementOf = (spec: Json) => (spec['TaskTemplate'] as Json)['Placement'] as Json | undefined;

function placed(spec: Json): Placed {
  return {
    labels: (spec['Labels'] ?? {}) as Placed['labels'],
    constraints: (placementOf(spec)?.['Constraints'] ?? []) as Placed['constraints'],
  };
}

/** The file does not know which node has the data of an imported service. */
function withImportConstraint(spec: Json, present: ServiceJson, print: Print): Json {
  const wanted = placed(spec);
  const constraint = lostImportConstraint(placed(present.Spec), wanted);
  if (constraint === undefined) return spec;
  print(
    `Keeping the import's constraint ${constraint} of ${present.Spec.Name}: to drop it, set the label ${IMPORT_CONSTRAINT_LABEL} to "" under deploy.labels`,
  );
  const Placement = { ...placementOf(spec), Constraints: [...wanted.constraints, constraint] };
  return withContainer(withLabel(spec, IMPORT_CONSTRAINT_LABEL, constraint), {}, { Placement });
}
