/** A service with both `image` and `build` is built if its registry lacks the image, as in docker compose. */
import { existsSync } from 'node:fs';
import { isHostImage } from '../../model/host-image.ts';
import { familiarImageName, splitRegistry } from '../../model/image-name.ts';
import { isBuiltImage } from '../../model/images.ts';
import { ignoreNotFound } from '../client/agent-client.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { isFolder } from '../compose/build-paths.ts';
import { isTree } from '../compose/merge.ts';
import type { ComposeFile, ComposeService } from '../compose/model.ts';
import { resolveIn } from '../compose/read-text.ts';
import { specError } from '../error.ts';
import { type ImageLookUp, lookUpImage } from '../image-look-up.ts';
import { hasLogin } from '../registry-auth.ts';
import type { ImageOptions } from './images.ts';

/**
 * Returns the services to build, by their names in the file.
 *
 * @throws CliError if it is unknown whether an image exists: a build would replace a release with the working copy.
 */
export async function findMissingImages(
  api: SwarmApi,
  stack: string,
  { services }: ComposeFile,
  authOf: ImageOptions['authOf'],
  env: NodeJS.ProcessEnv = process.env,
): Promise<string[]> {
  const missing: string[] = [];
  for (const [name, service] of Object.entries(services)) {
    const image = familiarImageName(service.image ?? '');
    if (!service.image || !mayBuild(service) || isHostImage(image) || isBuiltImage(image)) continue;
    if (image.includes('@') || (await runsPulledImage(api, `${stack}_${name}`))) continue;
    const auth = authOf(image);
    const result = await lookUpImage(api, image, auth);
    // A manager without an engine can ask nothing, and leaves the image to the nodes.
    if (result.kind === 'found' || (result.kind === 'unknown' && result.cause === 'no-engine'))
      continue;
    if (await api.client.call('GET', `/images/${image}/json`).catch(ignoreNotFound)) continue;
    if (result.kind === 'unknown' && !isMissingOnHub(image, result, env)) {
      const retry =
        result.cause === 'denied' ? 'log in and pass --with-registry-auth' : 'try again later';
      throw specError(
        `services.${name}.image`,
        `cannot tell whether the registry has ${image} (${result.reason}): ${retry}, or pass --build to build it`,
      );
    }
    missing.push(name);
  }
  return missing;
}

/** Docker Hub denies access to a repository that does not exist. A user without a login has no private one there. */
const isMissingOnHub = (
  image: string,
  { cause }: Extract<ImageLookUp, { kind: 'unknown' }>,
  env: NodeJS.ProcessEnv,
) => cause === 'denied' && splitRegistry(image)[0] === 'docker.io' && !hasLogin(image, env);

/** A host that only deploys often has the file without the sources. */
function mayBuild(service: ComposeService): boolean {
  const { build, pull_policy: policy = 'missing' } = service as Record<string, unknown>;
  const tree = typeof build === 'string' ? { context: build } : build;
  if (!isTree(tree) || typeof tree['context'] !== 'string') return false;
  const { context, dockerfile, dockerfile_inline: inline } = tree;
  const path = resolveIn(context, inline ? '.' : String(dockerfile || 'Dockerfile'));
  const hasSources = !isFolder(context) || existsSync(path);
  return hasSources && (policy === 'missing' || policy === 'if_not_present');
}

/** Nodes that run such an image get it from somewhere, although the manager may be unable to ask there. */
async function runsPulledImage(api: SwarmApi, name: string): Promise<boolean> {
  const service = await api.client.find(`/services/${name}`);
  if (!service || isBuiltImage(service.Spec.TaskTemplate.ContainerSpec.Image)) return false;
  const tasks = await api.tasks({ service: [service.ID] });
  return tasks.length === 0 || tasks.some(({ Status }) => Status.ContainerStatus !== undefined);
}
