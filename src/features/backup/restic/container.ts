/** Runs restic's wrapper in a container of the node's engine. */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { finished } from 'node:stream/promises';
import * as z from 'zod';
import { requestJson, requestStream, type Upstream } from '../../../api/index.ts';
import { errorMessage } from '../../../base/error.ts';
import { withTimeLimit } from '../../../base/io/abort-with.ts';
import { type ImageSource, pullImage } from '../../../runtime/index.ts';
import { post } from '../node/call-node.ts';

const DEFAULT_TAG = 'restic/restic:0.18.1';
/** That tag's multi-platform index. The container gets the repository's credentials, so a moved tag must not replace it. */
const DEFAULT_IMAGE =
  'docker.io/restic/restic@sha256:39d9072fb5651c80d75c7a811612eb60b4c06b32ffe87c2e9f3c7222e1797e76';
const PULL_MS_MAX = 900_000;
const NAME_PREFIX = 'shoal-restic-';

const ContainerList = z.array(
  z.object({
    Id: z.string(),
    State: z.string(),
    Mounts: z.array(z.object({ Source: z.string() })),
  }),
);

const RunningContainer = z.object({ State: z.object({ Pid: z.int().positive() }) });

/**
 * The container's capabilities. Linux hides `trusted.*` attributes from a process without SYS_ADMIN, and lets no other set
 * them or most of `security.*` (xattr(7)), so only the commands that read or write users' files get it.
 */
const CAPABILITIES = {
  /** A repository's directory may belong to another user. */
  repository: ['DAC_OVERRIDE'],
  readFiles: ['DAC_OVERRIDE', 'SYS_ADMIN'],
  writeFiles: ['DAC_OVERRIDE', 'SYS_ADMIN', 'CHOWN', 'FOWNER', 'FSETID', 'MKNOD', 'SETFCAP'],
};

/** Shows a host's file or directory read-only at another path, which must exist. */
export interface View {
  readonly source: string;
  readonly target: string;
}

export interface Launch {
  readonly privileges: keyof typeof CAPABILITIES;
  readonly argv: readonly string[];
  readonly cwd: string;
  /** Host directories, which the container sees at the same paths. */
  readonly mounts: readonly { readonly path: string; readonly isWritable: boolean }[];
  readonly views: readonly View[];
  /** If there are views, this is called with a process that has them mounted. */
  onMounted(pid: number): Promise<void>;
}

/** Pulls the image only if the engine lacks it, so backups do not depend on a registry. Returns its local name. */
export async function obtainImage(
  engine: Upstream,
  source: ImageSource | undefined,
  chosen: string | undefined,
  signal: AbortSignal,
): Promise<string> {
  const image = chosen ?? DEFAULT_IMAGE;
  const isPresent = async (reference = image) =>
    (await requestJson(engine, { path: `/images/${reference}/json` })).status === 200;
  if (await isPresent()) return image;
  // An image from `docker load`, as on a host without a registry, has no digest.
  if (chosen === undefined && (await isPresent(DEFAULT_TAG))) return DEFAULT_TAG;
  const copied = await source?.copy(image);
  if (copied !== undefined) return copied;
  const cause = await withTimeLimit(PULL_MS_MAX, [signal], (limited) =>
    pullImage((request) => requestStream(engine, request, limited), image),
  ).catch(errorMessage);
  if (await isPresent()) return image;
  throw new Error(
    `cannot pull ${image} (${cause}): choose another image with --image, or install restic and use --image host`,
  );
}

/**
 * Removes the containers that a killed agent created but never started, to which `AutoRemove` does not apply. Their
 * scratch directories are gone, which distinguishes them from a container that is about to start.
 */
export async function removeAbandonedContainers(engine: Upstream): Promise<void> {
  const filters = JSON.stringify({ name: [`^/?${NAME_PREFIX}[0-9a-f]{12}$`] });
  const { json } = await requestJson(engine, {
    path: `/containers/json?${new URLSearchParams({ all: '1', filters })}`,
  });
  for (const { Id, State, Mounts } of ContainerList.parse(json))
    if (State === 'created' && Mounts.some(({ Source }) => !existsSync(Source)))
      await requestJson(engine, { method: 'DELETE', path: `/containers/${Id}` });
}

const bind = ({ source, target }: View, isWritable: boolean) => ({
  Type: 'bind',
  Source: source,
  Target: target,
  ReadOnly: !isWritable,
});

/** Resolves when the container has exited. Once started, the engine removes it, even if the agent has died. */
export async function runContainer(
  engine: Upstream,
  image: string,
  { argv, cwd, mounts, views, privileges, onMounted }: Launch,
  signal: AbortSignal,
): Promise<void> {
  const name = NAME_PREFIX + randomBytes(6).toString('hex');
  const id = await post(engine, `/containers/create?name=${name}`, {
    Image: image,
    Entrypoint: argv.slice(0, 1),
    Cmd: argv.slice(1),
    WorkingDir: cwd,
    User: '0:0',
    // restic considers a lock stale if it has its own host name and an unknown PID, and a container sees no other PIDs.
    Hostname: name,
    HostConfig: {
      AutoRemove: true,
      NetworkMode: 'host',
      UsernsMode: 'host',
      CapDrop: ['ALL'],
      CapAdd: CAPABILITIES[privileges],
      SecurityOpt: ['label=disable', 'no-new-privileges'],
      LogConfig: { Type: 'none' },
      Mounts: [
        ...mounts.map(({ path, isWritable }) => bind({ source: path, target: path }, isWritable)),
        ...views.map((view) => bind(view, false)),
      ],
    },
  });
  try {
    await post(engine, `/containers/${id}/start`);
    if (views.length > 0) {
      const { json } = await requestJson(engine, { path: `/containers/${id}/json` });
      const pid = RunningContainer.safeParse(json).data?.State.Pid;
      if (pid === undefined) throw new Error("restic's container exited early: check --image");
      await onMounted(pid);
    }
    const response = await requestStream(
      engine,
      { method: 'POST', path: `/containers/${id}/wait` },
      signal,
    );
    await finished(response.resume());
  } catch (error) {
    await requestJson(engine, { method: 'DELETE', path: `/containers/${id}?force=1` }).catch(
      () => {},
    );
    throw error;
  }
}
