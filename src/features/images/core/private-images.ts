/** Chooses the nodes that keep an image whose registry credentials may expire (ADR 85). */
import { compareText, groupBy } from '../../../base/collections.ts';
import { architectures } from '../../../model/constraint.ts';
import { hasRuntime, isHostImage } from '../../../model/host-image.ts';
import { isBuiltImage, localTagOf } from '../../../model/images.ts';
import { isMetered } from '../../../model/link-profile.ts';
import { parseLogin } from '../../../model/registry-login.ts';
import { isTerminal, type ServiceObject, type TaskObject } from '../../../model/service-model.ts';
import type { NodeView } from '../../../model/swarm-model.ts';
import { isTrustedWith } from '../../../model/untrusted.ts';

const COPIES = 2;

interface PlacementState {
  nodes(): readonly NodeView[];
  services(): readonly ServiceObject[];
  tasks(): readonly TaskObject[];
}

export interface SpareCopy {
  readonly image: string;
  readonly service: ServiceObject;
  readonly node: NodeView;
}

/** Only a pinned image can move between nodes. The docker CLI sends an empty login for a public registry. */
export function hasPrivateImage({ spec, registryAuth }: ServiceObject): boolean {
  const { image } = spec.task.container;
  if (!registryAuth || isHostImage(image) || isBuiltImage(image) || localTagOf(image) === undefined)
    return false;
  const { password, identitytoken, registrytoken } = parseLogin(registryAuth) ?? {};
  return Boolean(password || identitytoken || registrytoken);
}

/** Lists the copies that bring each private image onto two nodes, counting those that run it. Managers come first. */
export function listSpareCopies(state: PlacementState): SpareCopy[] {
  const services = state.services().filter(hasPrivateImage);
  if (services.length === 0) return [];
  const tasksByImage = groupBy(state.tasks(), ({ spec }) => spec.container.image);
  const nodes = state.nodes().toSorted(byPreference);
  return [...groupBy(services, ({ spec }) => spec.task.container.image)].flatMap(
    ([image, [service]]) =>
      chooseNodes(service, tasksByImage.get(image) ?? [], nodes).map((node) => ({
        image,
        service,
        node,
      })),
  );
}

/** A manager has the credentials, and may read every image anyway. */
const byPreference = (a: NodeView, b: NodeView) =>
  Number(b.spec.role === 'manager') - Number(a.spec.role === 'manager') ||
  a.createdAtMs - b.createdAtMs ||
  compareText(a.id, b.id);

function chooseNodes(
  { spec: { task: spec } }: ServiceObject,
  tasks: readonly TaskObject[],
  nodes: readonly NodeView[],
): NodeView[] {
  const nodesOf = (some: readonly TaskObject[]) => {
    const ids = new Set(some.map(({ nodeId }) => nodeId));
    return nodes.filter(({ id }) => ids.has(id));
  };
  const isUp = ({ state }: NodeView) => state !== 'down';
  const users = nodesOf(tasks.filter(({ status }) => !isTerminal(status.state))).filter(isUp);
  const proven = nodesOf(tasks.filter(({ status }) => status.container !== undefined));
  // Wait for the first task's pull: the copy may have to come from its node.
  if (users.length >= COPIES || (users.length > 0 && proven.length === 0)) return [];
  const platforms =
    proven.length > 0 ? proven.map((node) => node.description) : (spec.placement?.platforms ?? []);
  const canKeep = ({ description }: NodeView) =>
    !isMetered(description.engineLabels) &&
    (platforms.length === 0 ||
      platforms.some(
        ({ architecture }) =>
          !architecture || architectures(description.architecture).includes(architecture),
      ));
  return nodes
    .filter(
      (node) => isUp(node) && !users.includes(node) && canKeep(node) && hasRuntime(node, 'engine'),
    )
    .filter((node) => isTrustedWith(node, spec))
    .slice(0, COPIES - users.length);
}
