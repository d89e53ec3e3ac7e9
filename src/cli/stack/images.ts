import { familiarImageName } from '../../base/image-name.js';
import { isBuiltImage } from '../../base/images.js';
import { containerOf, type Json, type PlatformJson, withContainer } from '../client/docker-json.js';
import type { SwarmApi } from '../client/swarm-api.js';
import { CliError } from '../error.js';
import type { PlannedService } from './check.js';

/** These modes say when the registry is asked for the digest of an image. */
export const RESOLVE_MODES = ['always', 'changed', 'never'] as const;

export interface ImageOptions {
  readonly resolveImage: (typeof RESOLVE_MODES)[number];
  /** Value of `X-Registry-Auth` for an image, if any is to be sent. */
  readonly authOf: (image: string) => string | undefined;
  readonly warn: (message: string) => void;
}

/** Pins the image of the file to the registry's digest, or else to the service's digest for the same name and tag. */
export async function resolveImage(
  api: SwarmApi,
  { spec, present }: PlannedService,
  options: ImageOptions,
): Promise<{ readonly spec: Json; readonly auth: string | undefined }> {
  const image = familiarImageName(String(containerOf(spec)['Image']));
  if (isBuiltImage(image)) return { spec, auth: undefined };
  const auth = options.authOf(image);
  if (image.includes('@')) return { spec, auth };
  const before = present?.Spec.TaskTemplate;
  const [name = '', digest] = before?.ContainerSpec.Image.split('@') ?? [];
  const isSame = familiarImageName(name) === image;
  if (options.resolveImage === 'always' || (options.resolveImage === 'changed' && !isSame)) {
    try {
      const { Descriptor, Platforms } = await api.distribution(image, auth);
      // Nodes report 32-bit ARM as `armv7l` and the like, which `arm` would not match.
      const platforms = Platforms?.map(({ architecture, os }) => ({
        Architecture: architecture === 'arm' ? '' : architecture,
        OS: os,
      }));
      if (Descriptor.digest !== '')
        return { spec: pinned(spec, `${image}@${Descriptor.digest}`, platforms), auth };
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      options.warn(`image ${image} was not resolved to a digest: ${error.message}`);
    }
  }
  if (!isSame || digest === undefined) return { spec, auth };
  return { spec: pinned(spec, `${name}@${digest}`, before?.Placement?.Platforms), auth };
}

function pinned(spec: Json, Image: string, Platforms: readonly PlatformJson[] | undefined): Json {
  const { Placement } = spec['TaskTemplate'] as { readonly Placement?: Json };
  return withContainer(spec, { Image }, { Placement: { ...Placement, Platforms } });
}
