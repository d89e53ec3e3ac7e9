import { randomUUID } from 'node:crypto';
import { statSync } from 'node:fs';
import { printable } from '../../../base/printable.ts';
import type { BuildSecret, Recipe, StackBuild } from '../../../cli/compose/build.ts';
import { isFolder } from '../../../cli/compose/build-paths.ts';
import type { Variables } from '../../../cli/compose/interpolate.ts';
import { specError } from '../../../cli/error.ts';
import { type BuiltImage, type LocalEngine, platformOf } from '../../../cli/local-engine.ts';
import { withoutVariant } from '../core/platform.ts';

const STANDARD_ERROR = 2;
/** Docker's classic builder has none of these, and it is the default before version 23. */
const NEEDS_BUILDKIT = /^--(secret|ssh|build-context|cache-to|no-cache-filter|allow)=/;

export interface BuildOptions {
  readonly platform: string;
  /** The image keeps this name in the engine, so that pruning spares its layers. */
  readonly repository: string;
  /** Further flags, such as those of `secretArguments`. */
  readonly flags: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  /** The builder's output is shown only if it fails. */
  readonly isQuiet: boolean;
}

function checkPath(where: string, path: string, kind: 'directory' | 'file'): void {
  let isDirectory: boolean;
  try {
    isDirectory = statSync(path).isDirectory();
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw specError(where, code === 'ENOENT' ? `no ${kind} ${path} exists` : message);
  }
  if (isDirectory !== (kind === 'directory')) throw specError(where, `${path} is not a ${kind}`);
}

/** Finds the usual mistakes before any build has taken its time. @throws CliError CLI_SPEC */
export function checkPaths({ where, recipe: { context, dockerfile } }: StackBuild): void {
  if (!isFolder(context)) return;
  checkPath(`${where}.context`, context, 'directory');
  if (dockerfile !== undefined) checkPath(`${where}.dockerfile`, dockerfile, 'file');
}

/** Values reach the builder in its environment, never in its arguments or a file. @throws CliError CLI_SPEC */
export function secretArguments(
  secrets: readonly BuildSecret[],
  variablesOf: (where: string) => Variables,
): Pick<BuildOptions, 'flags' | 'env'> {
  const env: NodeJS.ProcessEnv = {};
  const flags = secrets.map(({ id, where, source }, index) => {
    const flag = (origin: string) => `--secret=${[`id=${id}`, origin].map(csvField)}`;
    if (source.kind === 'file') {
      checkPath(`${where}.file`, source.path, 'file');
      return flag(`src=${source.path}`);
    }
    const variable = `SHOAL_BUILD_SECRET_${index}`;
    env[variable] = source.kind === 'text' ? source.text : variablesOf(where)(source.name);
    if (source.kind === 'environment' && env[variable] === undefined)
      throw specError(`${where}.environment`, `environment variable ${source.name} is not set`);
    return flag(`env=${variable}`);
  });
  return { flags, env };
}

const csvField = (text: string) => (/[",\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);

/** The builder writes to standard error itself, so it shows its usual progress on a terminal and in a pipe. */
export async function buildImage(
  engine: LocalEngine,
  { context, dockerfile, inlineDockerfile, ...recipe }: Recipe,
  { platform, repository, isQuiet, ...options }: BuildOptions,
): Promise<BuiltImage> {
  const file = inlineDockerfile === undefined ? dockerfile : '-';
  // Another deployment may move a shared tag at any time, and `--iidfile` is wrong with containerd's store.
  const ownTag = `${repository}:${randomUUID()}`;
  const flags = [
    ...recipe.flags,
    ...options.flags,
    `--platform=${platform}`,
    `--tag=${repository}:latest`,
    `--tag=${ownTag}`,
    ...(file === undefined ? [] : [`--file=${file}`]),
    // Podman's default format drops HEALTHCHECK and SHELL.
    ...(engine.program === 'podman' ? ['--format=docker'] : []),
  ];
  const env = {
    ...options.env,
    BUILDX_NO_DEFAULT_ATTESTATIONS: '1',
    ...(flags.some((one) => NEEDS_BUILDKIT.test(one)) && { DOCKER_BUILDKIT: '1' }),
  };
  const output = isQuiet ? undefined : STANDARD_ERROR;
  const ended = await engine.run(['build', ...flags, '--', context], {
    env,
    input: inlineDockerfile,
    stdout: output,
    stderr: output,
  });
  if (!ended.isOk) {
    const lines = `${ended.stdout}${ended.stderr}`.split(/[\r\n]/).filter(Boolean);
    for (const line of lines) console.error(printable(line));
    const isForeign = !platform.includes(process.arch === 'x64' ? 'amd64' : process.arch);
    const emulation = isForeign ? `; a RUN step for ${platform} needs an emulator (QEMU)` : '';
    throw engine.failure(`could not build the image: see its output above${emulation}`);
  }
  const image = await engine.inspect(ownTag).finally(() => engine.run(['image', 'rm', ownTag]));
  if (image === undefined) throw engine.failure('has not stored the image that it built');
  if (platformOf(image) !== withoutVariant(platform))
    throw engine.failure(
      `built an image for ${platformOf(image)} instead of ${platform}: use a base image of that platform`,
    );
  return image;
}
