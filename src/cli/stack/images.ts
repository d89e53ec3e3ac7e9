import { timeoutSignal } from '../../base/io/timeout-signal.ts';
import { WorkSlots } from '../../base/io/work-slots.ts';
import { isHostImage } from '../../model/host-image.ts';
import { familiarImageName, splitRegistry } from '../../model/image-name.ts';
import { isBuiltImage, PIN_MS_MAX } from '../../model/images.ts';
import { IMAGE_LABEL } from '../../model/service-model.ts';
import { refusalStatus } from '../client/agent-client.ts';
import {
  containerOf,
  type DistributionJson,
  type Json,
  type PlatformJson,
  withContainer,
} from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import type { Warn } from '../compose/interpolate.ts';
import { CliError } from '../error.ts';
import type { PlannedService } from './step.ts';

/** These modes say when the registry is asked for the digest of an image. */
export const RESOLVE_MODES = ['always', 'changed', 'never'] as const;

export interface ImageOptions {
  readonly resolveImage: (typeof RESOLVE_MODES)[number] | undefined;
  /** Value of `X-Registry-Auth` for an image, if any is to be sent. */
  readonly authOf: (image: string) => string | undefined;
  readonly warn: Warn;
}

export const STATUS_NO_ENGINE = 501;
/** Over ssh each look-up takes a session, of which sshd allows ten by default. */
const LOOK_UPS_MAX = 4;
const SLOT_MS = 60_000;

/** Pins the images of one deployment. Each is looked up once, so its services get the same digest. */
export function imageResolver(api: SwarmApi, options: ImageOptions, stop: AbortSignal) {
  const answers = new Map<string, Promise<DistributionJson | undefined>>();
  const slots = new WorkSlots(LOOK_UPS_MAX, SLOT_MS);
  /** Registries that have used up their time, and are asked no more. */
  const silent = new Set<string>();

  /** Pins the image of the file to the registry's digest, or else to the service's digest for the same name and tag. */
  async function resolve({ spec, present }: PlannedService) {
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
      const ask = () => slots.run(() => lookUp(image, auth));
      const { Descriptor, Platforms } = (await answers.getOrInsertComputed(image, ask)) ?? {};
      // Nodes report 32-bit ARM as `armv7l` and the like, which `arm` would not match.
      const platforms = Platforms?.map(({ architecture, os }) => ({
        Architecture: architecture === 'arm' ? '' : architecture,
        OS: os,
      }));
      if (Descriptor?.digest && Descriptor.digest !== kept)
        return { spec: pinned(spec, `${image}@${Descriptor.digest}`, platforms), auth };
      const inFile = familiarImageName(present?.Spec.Labels?.[IMAGE_LABEL] ?? '');
      if (isBuiltImage(name) && inFile === image)
        options.warn(
          `service ${present?.Spec.Name} ran an uploaded copy of ${image}, which its nodes must now pull: if they cannot, deploy again with --push-images`,
        );
    }
    if (kept === undefined) return { spec, auth };
    return { spec: pinned(spec, `${name}@${kept}`, before?.Placement?.Platforms), auth };
  }

  async function lookUp(
    image: string,
    auth: string | undefined,
  ): Promise<DistributionJson | undefined> {
    const isDefault = options.resolveImage === undefined;
    const [registry] = splitRegistry(image);
    const limit = isDefault ? timeoutSignal(PIN_MS_MAX) : undefined;
    const signal = limit ? AbortSignal.any([stop, limit]) : stop;
    let reason = `${registry} gave no response within ${PIN_MS_MAX / 1000} s`;
    try {
      if (!silent.has(registry)) return await api.distribution(image, auth, signal);
    } catch (error) {
      stop.throwIfAborted();
      if (limit?.aborted) silent.add(registry);
      else if (!(error instanceof CliError)) throw error;
      else if (isDefault && refusalStatus(error) === STATUS_NO_ENGINE) return undefined;
      else reason = error.message;
    }
    const remedy = isDefault ? '; if a registry has it, deploy with --resolve-image always' : '';
    options.warn(`image ${image} was not resolved to a digest: ${reason}${remedy}`);
    return undefined;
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
