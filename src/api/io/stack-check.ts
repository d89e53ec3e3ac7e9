/**
 * Applies the deployer's rules to all writes of a deployment before the first is made. The check grants nothing: each
 * write is checked again by its own route.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { groupBy } from '../../base/collections.ts';
import { listSome } from '../../base/list-some.ts';
import { quoteWord } from '../../base/shell-words.ts';
import type { Caller } from '../../model/access.ts';
import { isBuiltImage } from '../../model/image-name.ts';
import type { ServiceObject, ServiceSpec } from '../../model/service-model.ts';
import type { ApiBackend } from '../core/backend.ts';
import { blobViolations, networkViolations } from '../core/deployer/objects.ts';
import {
  DeployerScope,
  type Identified,
  type ScopeViolation,
  stackOf,
  violation,
} from '../core/deployer/scope.ts';
import {
  imageViolations,
  isSameRepository,
  listFallbackSpecs,
  serviceViolations,
  taskViolations,
} from '../core/deployer/service.ts';
import { roleRefusal } from '../wire/errors.ts';
import type { StackWrites } from '../wire/stack-check.ts';
import { openScope } from './deployer.ts';

const LISTED_FIELDS_MAX = 12;
/** A credential cannot have more. */
const LISTED_GRANTS_MAX = 128;
const LOOK_UPS_MAX = 8;

type ServiceWrite = StackWrites['services'][number] & {
  readonly stored: ServiceObject | undefined;
};

const locate = (object: string, violations: readonly ScopeViolation[]) =>
  violations.map((one) => ({ ...one, what: `${one.what} (${object})` }));

/**
 * @param isUnsent A dry run has not uploaded the images that it has built, so these are not checked.
 * @throws ApiError API_FORBIDDEN, which lists all missing grants.
 */
export async function admitStack(
  backend: ApiBackend,
  caller: Caller,
  writes: StackWrites,
  isUnsent = false,
): Promise<void> {
  if (caller.role === 'admin') return;
  const before = openScope(backend, caller);
  const found = [
    ...writes.networks.map((spec) =>
      locate(`network ${spec.name}`, networkViolations(before, spec)),
    ),
    ...(['secret', 'config'] as const).flatMap((kind) =>
      writes[`${kind}s`].map((spec) => {
        const stored = before.swarm[`${kind}s`].find((one) => one.spec.name === spec.name);
        return locate(`${kind} ${spec.name}`, blobViolations(before, spec, stored?.spec));
      }),
    ),
  ];
  const scope = withNewObjects(before, writes);
  const services: ServiceWrite[] = [];
  for (const { spec, auth } of writes.services) {
    const stored = scope.swarm.services.find((one) => one.spec.name === spec.name);
    if (stored && !scope.isOwn(stackOf(stored.spec.labels))) {
      found.push(violation(`the service ${spec.name}, which is outside its stacks`));
      continue;
    }
    services.push({ spec, auth, stored });
    found.push(checkService(scope, spec, stored));
    // Each check scans the swarm's services, so a large stack must not block the event loop.
    await nextTurn();
  }
  const checked = services.filter(
    ({ spec }) => !isUnsent || !isBuiltImage(spec.task.container.image),
  );
  found.push(await checkImages(backend, caller, scope, checked));
  const missing = scope.listUngranted(found.flat());
  if (missing.length > 0) throw describeRefusal(caller, missing);
}

/** Services refer to objects that do not exist yet. Their names stand in for their ids. */
function withNewObjects({ rights, swarm }: DeployerScope, writes: StackWrites): DeployerScope {
  const add = <Spec extends { readonly name: string }>(
    present: readonly Identified<Spec>[],
    specs: readonly Spec[],
  ) => [...present, ...specs.map((spec) => ({ id: spec.name, spec }))];
  return new DeployerScope(rights, {
    ...swarm,
    networks: add(swarm.networks, writes.networks),
    secrets: add(swarm.secrets, writes.secrets),
    configs: add(swarm.configs, writes.configs),
  });
}

function checkService(scope: DeployerScope, spec: ServiceSpec, stored: ServiceObject | undefined) {
  const wanted = serviceViolations(scope, spec, stored?.spec);
  const listed = new Set(wanted.map(({ what }) => what));
  const deployed = (stored ? listFallbackSpecs(stored) : [])
    .flatMap((one) => taskViolations(scope, one))
    .filter(({ what }) => !listed.has(what));
  return [
    ...locate(`service ${spec.name}`, wanted),
    ...locate(`service ${spec.name}, as deployed now`, deployed),
  ];
}

/** An update without a login keeps the stored one, unless it changes the repository. */
function loginOf({ spec, auth, stored }: ServiceWrite): string | undefined {
  const isKept =
    stored && isSameRepository(stored.spec.task.container.image, spec.task.container.image);
  return auth ?? (isKept ? stored.registryAuth : undefined);
}

/** Looks up each new image once. When one service of a stack has an image, the others may use it too. */
async function checkImages(
  backend: ApiBackend,
  caller: Caller,
  scope: DeployerScope,
  services: readonly ServiceWrite[],
): Promise<ScopeViolation[]> {
  const pending = [...groupBy(services, ({ spec }) => spec.task.container.image)];
  const found: ScopeViolation[] = [];
  while (pending.length > 0) {
    const batch = pending.splice(0, LOOK_UPS_MAX).map(async ([image, users]) => {
      const { violations, isProvable } = imageViolations(scope, image);
      if (scope.listUngranted(violations).length === 0) return [];
      const login = users.map(loginOf).find(Boolean);
      if (isProvable && (await backend.hasOwnCopy?.(caller, image, login))) return [];
      return locate(`service ${users[0].spec.name}`, violations);
    });
    found.push(...(await Promise.all(batch)).flat());
    await nextTurn();
  }
  return found;
}

function describeRefusal(caller: Caller, missing: readonly ScopeViolation[]) {
  const ungrantable = missing.filter(({ grants }) => grants.length === 0);
  const describe = (list: readonly ScopeViolation[]) =>
    listSome([...new Set(list.map(({ what }) => what))], LISTED_FIELDS_MAX);
  const flags = [...new Set(missing.flatMap(({ grants }) => grants.slice(0, 1)))]
    .slice(0, LISTED_GRANTS_MAX)
    .map((grant) => `--grant ${grant.split('=').map(quoteWord).join('=')}`);
  const needs = [`a credential with ${flags.join(' ')}`];
  if (ungrantable.length > 0) needs.push(`the role admin for ${describe(ungrantable)}`);
  return roleRefusal(
    caller,
    `use ${describe(missing)}`,
    flags.length === 0 ? 'the role admin' : needs.join(', and '),
  );
}
