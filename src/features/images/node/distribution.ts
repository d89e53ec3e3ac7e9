/** This file resolves a tag to its registry's digest, with any engine. */
import { ApiError, json, type Route } from '../../../api/index.ts';
import { timeoutSignal } from '../../../base/io/timeout-signal.ts';
import { isHostImage } from '../../../model/host-image.ts';
import { familiarImageName } from '../../../model/image-name.ts';
import { isBuiltImage, PIN_MS_MAX } from '../../../model/images.ts';
import { EngineError, type EngineImages, type ImageDistribution } from '../../../runtime/index.ts';

const LOOK_UP_MS_MAX = 50_000;
/** A client waits meanwhile for the answer to its update. */
const PROOF_MS_MAX = 15_000;

async function lookUp(
  engine: EngineImages | undefined,
  image: string,
  auth: string | undefined,
  msMax: number,
): Promise<ImageDistribution> {
  const signal = timeoutSignal(msMax);
  const answer = await engine?.distribution(image, auth, msMax);
  if (answer !== undefined) return answer;
  const { fetchDistribution } = await import('./registry.ts');
  return fetchDistribution({ image, auth, signal, config: (await engine?.registryConfig()) ?? {} });
}

/** Adds the digest to a tag that a registry may have. @throws Error if the registry does not tell it in time. */
export async function pinImage(engine: EngineImages, image: string): Promise<string> {
  if (isHostImage(image) || isBuiltImage(image) || image.includes('@')) return image;
  const { Descriptor } = await lookUp(engine, image, undefined, PIN_MS_MAX);
  return `${familiarImageName(image)}@${Descriptor.digest}`;
}

export const canPull = (engine: EngineImages | undefined, image: string, auth?: string) =>
  lookUp(engine, image, auth, PROOF_MS_MAX).then(Boolean, () => false);

/** Docker's clients pin images by this route. Its pattern takes precedence over the wildcard that leads to the engine. */
export const distributionRoute = (
  findEngine: () => EngineImages | undefined,
  isSuppliedLocally?: (image: string) => Promise<boolean>,
): Route => ({
  method: 'GET',
  path: '/distribution/:first/*',
  async handle(call) {
    const image = `${call.param('first')}/${call.param('*')}`.replace(/\/json$/, '');
    const engine = findEngine();
    if (engine === undefined)
      throw new ApiError(
        { code: 'API_UNSUPPORTED' },
        `cannot look up ${image} in its registry: this node has no container engine`,
      );
    // Without a digest in the response, clients keep the tag and do not warn.
    if (await isSuppliedLocally?.(image))
      return json({ Descriptor: { mediaType: '', digest: '', size: 0 }, Platforms: [] });
    return lookUp(engine, image, call.header('x-registry-auth') || undefined, LOOK_UP_MS_MAX).then(
      (answer) => json(answer),
      (error: Error) =>
        json({ message: error.message }, (error instanceof EngineError && error.status) || 503),
    );
  },
});
