import type { ContainerSpec } from './service-model.ts';
import type { NodeObject } from './swarm-model.ts';

/** The image `host` with any tag or digest; clients may add Docker's default registry. */
const HOST_IMAGE = /^(?:docker\.io\/)?(?:library\/)?host(?:[:@].*)?$/;

/** Returns whether a task runs as a process of the host, without a container engine. */
export const isHostImage = (image: string): boolean => HOST_IMAGE.test(image);

/** Type of the plugins by which nodes announce their task runtimes (`host`, `engine`); hidden from API clients. */
export const RUNTIME_PLUGIN = 'Runtime';

export const runtimeOfImage = (image: string) => (isHostImage(image) ? 'host' : 'engine');

/** Every release announces the runtimes that can start tasks now, so a node that names none has none. */
export const hasRuntime = (
  { description }: Pick<NodeObject, 'description'>,
  runtime: 'host' | 'engine',
): boolean =>
  description.plugins.some(({ type, name }) => type === RUNTIME_PLUGIN && name === runtime);

/** `nobody`, by number, because a host's user database may lack the name. */
export const DEFAULT_HOST_USER = '65534:65534';

export const needsDefaultUser = ({ image, user }: Pick<ContainerSpec, 'image' | 'user'>): boolean =>
  !user && isHostImage(image);

/** Applies to the image `host`. A user such as `:audio` names only a group, and is root as in Docker. */
export const runsAsRoot = ({ user }: Pick<ContainerSpec, 'user'>): boolean =>
  /^(?:root|0*)(?::|$)/.test(user || DEFAULT_HOST_USER);
