import { createHash } from 'node:crypto';
import {
  IMPORT_CONSTRAINT_LABEL,
  lostImportConstraint,
  type Placed,
} from '../../model/import-pin.ts';
import { RELABEL_LABEL } from '../../model/relabel.ts';
import { ignoresRepeat } from '../../model/spec-changes.ts';
import { isRolledBackAlone } from '../../model/updates/behind.ts';
import { isForbidden } from '../client/agent-client.ts';
import {
  containerOf,
  type Json,
  type ServiceJson,
  type ServiceSpecJson,
  type TaskJson,
  withContainer,
} from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { readBehind } from '../format/behind.ts';
import { findFinalFailure } from './failures.ts';
import type { PlannedService } from './step.ts';
import { readShownState } from './verdict.ts';

/** Label of a service that runs once: the hash of the spec that it was deployed with. */
const SPEC_HASH_LABEL = 'shoal.stack.spec-hash';

type Print = (line: string) => void;

interface ServiceDecision {
  /** The deployment leaves the service as it is. */
  readonly isKept: boolean;
  /** The service runs once, and must run again. */
  readonly hasFailed: boolean;
}

/** Decides whether a deployment changes a service, without changing it. Secrets and configs in its spec must have ids. */
export async function decideService(
  api: SwarmApi,
  service: PlannedService,
  networkIds: ReadonlyMap<string, string>,
): Promise<ServiceDecision> {
  const { present, runsOnce } = service;
  const hasFailed = runsOnce && !!present && (await findFinalFailure(api, present)) !== undefined;
  if (present === undefined || hasFailed) return { isKept: false, hasFailed };
  const spec = toRequest(service, false, () => {});
  const [hash, before] = [spec, present.Spec].map(
    (one) => (one['Labels'] as Json)[SPEC_HASH_LABEL],
  );
  // Every update starts a job again, even one that changes nothing.
  if (runsOnce && isJob(spec)) {
    // The stored hash may be of the same spec in another spelling, such as with `User: ""`.
    const rehashed = withLabel(spec, SPEC_HASH_LABEL, String(before));
    return {
      isKept: hash === before || (await isStored(rehashed, present, networkIds)),
      hasFailed,
    };
  }
  const { JobStatus } = present;
  const isKept =
    ignoresRepeat(readShownState(present), JobStatus && { schedule: JobStatus.Schedule }) &&
    !readBehind(present).some(isRolledBackAlone) &&
    (await isStored(spec, present, networkIds));
  return { isKept, hasFailed };
}

/** Returns whether the service exists, and a deployment would change at most its number of replicas. */
export async function isOnlyScaled(
  service: PlannedService,
  networkIds: ReadonlyMap<string, string>,
): Promise<boolean> {
  const { present } = service;
  const spec = { ...toRequest(service, false, () => {}), Mode: present?.Spec.Mode };
  return present !== undefined && isStored(spec, present, networkIds);
}

async function isStored(
  spec: Json,
  { Spec }: ServiceJson,
  networkIds: ReadonlyMap<string, string>,
) {
  const { isSameRequest, readServiceSpec } = await import('../../api/index.ts');
  return isSameRequest(readServiceSpec(withNetworkIds(spec, networkIds)), readServiceSpec(Spec));
}

function withNetworkIds(spec: Json, ids: ReadonlyMap<string, string>): Json {
  const targets = (spec['TaskTemplate'] as ServiceSpecJson['TaskTemplate']).Networks;
  const Networks = targets?.map((one) => ({ ...one, Target: ids.get(one.Target) ?? one.Target }));
  return withContainer(spec, {}, { Networks });
}

export interface ResolvedService extends PlannedService, ServiceDecision {
  readonly auth: string | undefined;
  readonly sharers: readonly string[];
}

const isKeptJob = ({ isKept, runsOnce, spec }: ResolvedService) =>
  isKept && runsOnce && isJob(spec);

/** An unchanged service may be sent too: only the managers can tell whether its credentials or sharers are new. */
export const isSent = (service: ResolvedService) =>
  !isKeptJob(service) &&
  (!service.isKept || service.auth !== undefined || service.sharers.length > 0);

/** The spec that the managers must accept for `deployService` to succeed. Relabelling is optional. */
export function previewService(service: ResolvedService, networkIds: ReadonlyMap<string, string>) {
  return withNetworkIds(
    withoutRelabelling(toRequest(service, service.hasFailed, () => {})),
    networkIds,
  );
}

/** Returns the stored spec before and after `deployService`, without any retry that omits relabelling. */
export async function previewUpdate(
  service: ResolvedService,
  present: ServiceJson,
  networkIds: ReadonlyMap<string, string>,
) {
  const { readServiceSpec, toStoredSpec } = await import('../../api/index.ts');
  const request = toRequest(service, service.hasFailed, () => {});
  const before = readServiceSpec(present.Spec);
  const after = toStoredSpec(readServiceSpec(withNetworkIds(request, networkIds)), {
    spec: before,
    ...(present.PreviousSpec && { previousSpec: readServiceSpec(present.PreviousSpec) }),
  });
  return { before, after };
}

export async function deployService(
  api: SwarmApi,
  service: ResolvedService,
  print: Print,
): Promise<void> {
  const { name, present, isKept, hasFailed, auth, sharers } = service;
  const write = (spec: Json) =>
    present
      ? api.updateService(present, spec, auth, sharers)
      : api.createService(spec, auth, sharers);
  // Relabelling changes the host, so a deployer needs a grant. Without one, a file with `:z` must still deploy.
  const send = (spec: Json) =>
    write(spec).catch(async (error: unknown) => {
      const plain = withoutRelabelling(service.spec);
      if (!isForbidden(error) || plain === service.spec) throw error;
      await write(toRequest({ ...service, spec: plain }, hasFailed, () => {}));
      print(`Ignoring :z and :Z of ${name}: they need the grant label=${RELABEL_LABEL}`);
    });
  if (present === undefined) {
    print(`Creating service ${name}`);
    await send(toRequest(service, false, print));
  } else if (isKeptJob(service)) print(`Keeping job ${name}: it is unchanged and runs once`);
  else {
    print(
      isKept
        ? `Keeping service ${name}: it is unchanged`
        : `Updating service ${name} (id: ${present.ID})`,
    );
    const spec = toRequest(service, hasFailed, print);
    if (isSent(service)) await send(spec);
  }
}

function withoutRelabelling(spec: Json): Json {
  const { [RELABEL_LABEL]: value, ...Labels } = (containerOf(spec)['Labels'] ?? {}) as Json;
  return value === undefined ? spec : withContainer(spec, { Labels });
}

function toRequest(service: PlannedService, hasFailed: boolean, print: Print) {
  const { present, runsOnce } = service;
  // A migration that has succeeded while `:z` was ignored must not run again only because it now applies.
  const plain = withoutRelabelling(service.spec);
  const hasRun =
    runsOnce && !hasFailed && present?.Spec.Labels?.[SPEC_HASH_LABEL] === hashOf(plain);
  const spec = hasRun ? plain : service.spec;
  const marked = runsOnce ? withLabel(spec, SPEC_HASH_LABEL, hashOf(spec)) : spec;
  if (present === undefined) return marked;
  // A change of this counter replaces all tasks, which runs a failed service again.
  const ForceUpdate = (present.Spec.TaskTemplate.ForceUpdate ?? 0) + (hasFailed ? 1 : 0);
  return withContainer(withImportConstraint(marked, present, print), {}, { ForceUpdate });
}

/** Returns whether an update of the service would start work that ends: a migration, or a job without a schedule. */
export function runsOnlyOnce(spec: ServiceSpecJson, tasks: readonly TaskJson[]): boolean {
  const { Labels: labels = {}, TaskTemplate } = spec;
  if ('shoal.schedule' in labels) return false;
  if (isJob(spec) || SPEC_HASH_LABEL in labels) return true;
  // Servers have the same restart policies as migrations, but their tasks run until they are stopped.
  const { Condition = 'any' } = TaskTemplate.RestartPolicy ?? {};
  const has = (state: string) => tasks.some(({ Status }) => Status.State === state);
  return Condition !== 'any' && (has('complete') || (Condition === 'none' && !has('shutdown')));
}

export const isJob = (spec: Json) =>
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
