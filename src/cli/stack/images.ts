import { WorkSlots } from '../../base/io/work-slots.ts';
import { isHostImage } from '../../model/host-image.ts';
import { familiarImageName, splitRegistry } from '../../model/image-name.ts';
import { isBuiltImage } from '../../model/images.ts';
import { IMAGE_LABEL } from '../../model/service-model.ts';
import type { Warn } from '../../model/warnings.ts';
import { containerOf, type Json, type PlatformJson, withContainer } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { refusedWith } from '../error.ts';
import { type ImageLookUp, lookUpImage } from '../image-look-up.ts';
import type { PlannedService } from './step.ts';

/** These modes say when the registry is asked for the digest of an image. */
export const RESOLVE_MODES = ['always', 'changed', 'never'] as const;

export interface ImageOptions {
  readonly resolveImage: (typeof RESOLVE_MODES)[number] | undefined;
  /** Value of `X-Registry-Auth` for an image, if any is to be sent. */
  readonly authOf: (image: string) => string | undefined;
  readonly warn: Warn;
  /** The command's flag for leaving images as they are, if that is not `--resolve-image`. */
  readonly optOutFlag?: string;
}

/** Over ssh each look-up takes a session, of which sshd allows ten by default. */
const LOOK_UPS_MAX = 4;
const SLOT_MS = 60_000;
/** A registry that takes this long to prove unreachable is asked only once. */
const SILENCE_MS = 2_000;

/** Pins the images of one deployment. Each is looked up once, so its services get the same digest. */
export function imageResolver(api: SwarmApi, options: ImageOptions, stop: AbortSignal) {
  const answers = new Map<string, Promise<ImageLookUp>>();
  const slots = new WorkSlots(LOOK_UPS_MAX, SLOT_MS);
  const warned = new Set<string>();
  const silent = new Map<string, ImageLookUp>();

  /**
   * Pins the image of the file to the registry's digest, or else to the service's digest for the same name and tag.
   *
   * @throws CliError if that might leave the service on another image than its tag's.
   */
  async function resolve({ spec, present }: Pick<PlannedService, 'spec' | 'present'>) {
    const image = familiarImageName(String(containerOf(spec)['Image']));
    if (isBuiltImage(image)) return { spec, auth: undefined };
    const auth = options.authOf(image);
    if (image.includes('@') || isHostImage(image)) return { spec, auth };
    const before = present?.Spec.TaskTemplate;
    const [name = '', digest] = before?.ContainerSpec.Image.split('@') ?? [];
    const isSame = familiarImageName(name) === image;
    const kept = isSame ? digest : undefined;
    // The first digest for a tag that a service already has would replace its tasks, although nothing has changed.
    const mode = options.resolveImage ?? (kept === undefined ? 'changed' : 'always');
    if (mode === 'always' || (mode === 'changed' && !isSame)) {
      const known =
        kept === undefined ? undefined : { kept, platforms: before?.Placement?.Platforms };
      const ask = () => slots.run(() => lookUp(image, auth, known));
      const result = await answers.getOrInsertComputed(image, ask);
      if (result.kind !== 'found') reportUnresolved(image, result, kept !== undefined);
      else if (result.digest && result.digest !== kept)
        return { spec: pinned(spec, `${image}@${result.digest}`, result.platforms), auth };
      const inFile = familiarImageName(present?.Spec.Labels?.[IMAGE_LABEL] ?? '');
      if (isBuiltImage(name) && inFile === image)
        options.warn(
          `service ${present?.Spec.Name} ran an uploaded copy of ${image}, which its nodes must now pull: if they cannot, deploy again with --push-images`,
          'next_step',
        );
    }
    if (kept === undefined) return { spec, auth };
    return { spec: pinned(spec, `${name}@${kept}`, before?.Placement?.Platforms), auth };
  }

  async function lookUp(
    image: string,
    auth: string | undefined,
    known?: { readonly kept: string; readonly platforms: readonly PlatformJson[] | undefined },
  ): Promise<ImageLookUp> {
    const [registry] = splitRegistry(image);
    const startedMs = performance.now();
    const result =
      silent.get(registry) ??
      (await lookUpImage(api, image, auth, { signal: stop, known: known?.kept }));
    const isUnreachable = result.kind === 'unknown' && result.cause === 'unreachable';
    if (isUnreachable && performance.now() - startedMs > SILENCE_MS) silent.set(registry, result);
    const isKnown = result.kind === 'found' && result.digest === known?.kept;
    return isKnown ? { ...result, platforms: result.platforms ?? known.platforms } : result;
  }

  /**
   * A tag without a digest is fine if its image may be one that only the nodes have: each node then asks the registry
   * itself. But a pinned service would not notice that its tag has moved.
   */
  function reportUnresolved(
    image: string,
    result: Exclude<ImageLookUp, { kind: 'found' }>,
    isPinned: boolean,
  ): void {
    const { resolveImage: mode, optOutFlag } = options;
    const cause = result.kind === 'unknown' ? result.cause : undefined;
    const isRequired = isPinned || (mode === 'always' && cause !== 'denied');
    if (cause === 'unavailable' || (cause !== undefined && isRequired)) {
      const retry = cause === 'denied' ? 'log in and pass --with-registry-auth' : 'try again later';
      const otherwise = optOutFlag
        ? `${optOutFlag} to use the tag without a digest`
        : isPinned
          ? '--resolve-image changed to keep the present digest'
          : '--resolve-image never to use the tag without a digest';
      throw refusedWith(
        503,
        `cannot tell which image ${image} is (${result.reason}): ${retry}, or pass ${otherwise}`,
      );
    }
    if (cause === 'no-engine' && mode === undefined) return;
    const isDefault = mode === undefined && optOutFlag === undefined;
    const remedy = isDefault ? '; if a registry has it, deploy with --resolve-image always' : '';
    const message = `image ${image} was not resolved to a digest: ${result.reason}`;
    if (!warned.has(image))
      options.warn(message + (cause === undefined ? '' : remedy), 'unpinned_image');
    warned.add(image);
  }

  return resolve;
}

function pinned(spec: Json, Image: string, platforms: readonly PlatformJson[] | undefined): Json {
  const { Placement } = spec['TaskTemplate'] as { readonly Placement?: Json };
  // The API leaves out what is empty. A job whose spec got another hash by that would run again.
  const Platforms = platforms?.length
    ? platforms.map(({ Architecture = '', OS = '' }) => ({ Architecture, OS }))
    : undefined;
  return withContainer(spec, { Image }, { Placement: { ...Placement, Platforms } });
}
