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

/** A task of the image `host` without a user is root too. */
export const runsAsRoot = ({ user = '' }: { readonly user?: string }) =>
  /^(?:root|0*)(?::|$)/.test(user);
