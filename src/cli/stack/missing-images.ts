/** A service with both `image` and `build` is built if its image cannot be pulled, as in docker compose. */
import { existsSync } from 'node:fs';
import { timeoutSignal } from '../../base/io/timeout-signal.ts';
import { isHostImage } from '../../model/host-image.ts';
import { familiarImageName } from '../../model/image-name.ts';
import { isBuiltImage, PIN_MS_MAX } from '../../model/images.ts';
import { refusalStatus } from '../client/agent-client.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { isFolder } from '../compose/build-paths.ts';
import { isTree } from '../compose/merge.ts';
import type { ComposeFile, ComposeService } from '../compose/model.ts';
import { resolveIn } from '../compose/read-text.ts';
import { ignoreCliError } from '../error.ts';
import { type ImageOptions, STATUS_NO_ENGINE } from './images.ts';

/** Returns the services to build, by their names in the file. In doubt a service runs its image. */
export async function findMissingImages(
  api: SwarmApi,
  stack: string,
  { services }: ComposeFile,
  authOf: ImageOptions['authOf'],
): Promise<string[]> {
  const missing: string[] = [];
  for (const [name, service] of Object.entries(services)) {
    const image = familiarImageName(service.image ?? '');
    if (!service.image || !mayBuild(service) || isHostImage(image) || isBuiltImage(image)) continue;
    if (image.includes('@') || (await runsPulledImage(api, `${stack}_${name}`))) continue;
    const status = await api
      .distribution(image, authOf(image), timeoutSignal(PIN_MS_MAX))
      .then(() => 0, refusalStatus);
    if (status === 0 || status === STATUS_NO_ENGINE) continue;
    const loaded = await api.client.call('GET', `/images/${image}/json`).catch(ignoreCliError);
    if (loaded === undefined) missing.push(name);
  }
  return missing;
}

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
