/** This file resolves a tag to its registry's digest, with any engine. */
import { ApiError, json, type Route } from '../../../api/index.ts';
import { isHostImage } from '../../../model/host-image.ts';
import { familiarImageName } from '../../../model/image-name.ts';
import { isImageReference } from '../../../model/image-reference.ts';
import { isBuiltImage } from '../../../model/images.ts';
import { FAILURE_STATUSES } from '../../../model/registry-outcome.ts';
import type { Registries } from './registries.ts';

/** Adds the digest to a tag that a registry may have. @throws Error if the registry does not tell it. */
export async function pinImage(registries: Registries, image: string): Promise<string> {
  if (isHostImage(image) || isBuiltImage(image) || image.includes('@')) return image;
  const result = await registries.lookUp(image, undefined);
  if (result.failure !== undefined) throw new Error(result.reason);
  return `${familiarImageName(image)}@${result.found.Descriptor.digest}`;
}

/** @throws ApiError if the registry is failing, which must not look like a lack of access. */
export async function canPull(
  registries: Registries,
  image: string,
  auth?: string,
): Promise<boolean> {
  const result = await registries.lookUp(image, auth);
  if (result.failure !== 'unavailable') return result.failure === undefined;
  throw new ApiError(
    { code: 'API_UNAVAILABLE' },
    `cannot check your access to ${image} (${result.reason}): try again later`,
  );
}

/**
 * Docker's clients pin images by this route. Its pattern takes precedence over the wildcard that leads to the engine.
 * Shoal's CLI adds the digest that it has as `known`, which saves the registry's quota.
 *
 * @param openRegistries Returns `undefined` on a node without an engine.
 */
export const distributionRoute = (
  openRegistries: () => Promise<Registries> | undefined,
  isSuppliedLocally?: (image: string) => Promise<boolean>,
): Route => ({
  method: 'GET',
  path: '/distribution/:first/*',
  async handle(call) {
    const image = `${call.param('first')}/${call.param('*')}`.replace(/\/json$/, '');
    const registries = await openRegistries();
    if (registries === undefined)
      throw new ApiError(
        { code: 'API_UNSUPPORTED' },
        `cannot look up ${image} in its registry: this node has no container engine`,
      );
    if (!isImageReference(image))
      throw new ApiError({ code: 'API_BAD_REQUEST' }, 'invalid reference format');
    // Without a digest in the response, clients keep the tag and do not warn.
    if (await isSuppliedLocally?.(image))
      return json({ Descriptor: { mediaType: '', digest: '', size: 0 }, Platforms: [] });
    const auth = call.header('x-registry-auth') || undefined;
    const result = await registries.lookUp(image, auth, call.query.get('known') ?? undefined);
    if (result.failure === undefined) return json(result.found);
    return json({ message: result.reason }, FAILURE_STATUSES[result.failure]);
  },
});
