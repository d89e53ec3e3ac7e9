import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import * as z from 'zod';
import { parseEditedJson } from '../base/edited-json.ts';
import { parseJson } from '../base/json.ts';
import { isHostImage } from '../model/host-image.ts';
import { familiarImageName, splitRegistry } from '../model/image-name.ts';
import type { Warn } from '../model/warnings.ts';
import { dockerFolder } from './client/docker-context.ts';
import { readBytes } from './compose/read-text.ts';
import { specError, toolFailed } from './error.ts';
import { warn as printWarning } from './warn.ts';

/** Key of Docker Hub in the docker CLI's configuration. */
const HUB = 'https://index.docker.io/v1/';
const CONFIG_BYTES_MAX = 1 << 20;
/** A credential helper may ask for a passphrase. */
const HELPER_TIMEOUT_MS = 120_000;

const text = z.string().optional();
const loginSchema = z.object({
  auth: text,
  username: text,
  password: text,
  identitytoken: text,
  registrytoken: text,
});
const configSchema = z.object({
  auths: z.record(z.string(), loginSchema).nullish(),
  credsStore: text,
  credHelpers: z.record(z.string(), z.string()).nullish(),
});
/** The docker CLI accepts no other fields in this variable. */
const variableSchema = z.strictObject({
  auths: z.record(z.string(), z.strictObject({ auth: z.base64().refine(hasUser) })).nullish(),
});
const helperSchema = z.object({ Username: z.string(), Secret: z.string() });

type Login = z.output<typeof loginSchema>;

/**
 * Value of `X-Registry-Auth` for an image, from `DOCKER_AUTH_CONFIG` or else from what `docker login` or `podman login` has stored;
 * `undefined`, with a warning, without a login.
 *
 * @throws CliError if the configuration is malformed or a credential helper fails.
 */
export function registryAuthOf(
  image: string,
  env: NodeJS.ProcessEnv,
  warn: Warn = printWarning,
): string | undefined {
  if (isHostImage(image)) return undefined;
  const server = serverOf(image);
  const login = findLogin(image, env, warn);
  if (login === undefined) {
    const [name, command] =
      server === HUB ? ['Docker Hub', 'docker login'] : [server, `docker login ${server}`];
    warn(
      `--with-registry-auth found no login for ${name}: for private images, run '${command}'`,
      'not_there_yet',
    );
    return undefined;
  }
  // Engines expect base64url with padding.
  return Buffer.from(JSON.stringify({ ...login, serveraddress: server }))
    .toString('base64')
    .replaceAll('+', '-')
    .replaceAll('/', '_');
}

/** @throws CliError like `registryAuthOf`. */
export const hasLogin = (image: string, env: NodeJS.ProcessEnv): boolean =>
  findLogin(image, env, () => {}) !== undefined;

function serverOf(image: string): string {
  const [registry] = splitRegistry(familiarImageName(image));
  return registry === 'docker.io' ? HUB : registry;
}

/** The places that a variable names come first. Podman's are those of containers-auth.json(5). */
function findLogin(image: string, env: NodeJS.ProcessEnv, warn: Warn): Login | undefined {
  const server = serverOf(image);
  const { REGISTRY_AUTH_FILE: named, XDG_RUNTIME_DIR: runtime, XDG_CONFIG_HOME: config } = env;
  const inFolder = (folder: string) => fromPodman(join(folder, 'containers/auth.json'), image, env);
  return (
    fromVariable(server, env, warn) ??
    (named ? fromPodman(named, image, env) : undefined) ??
    fromConfig(server, env) ??
    (runtime
      ? inFolder(runtime)
      : fromPodman(`/run/containers/${process.getuid?.()}/auth.json`, image, env)) ??
    inFolder(config || join(env['HOME'] || homedir(), '.config'))
  );
}

/** A key may name a part of a registry, such as `quay.io/team`. The longest match applies. */
function fromPodman(path: string, image: string, env: NodeJS.ProcessEnv): Login | undefined {
  if (!existsSync(path)) return undefined;
  const { auths, credHelpers } = readConfig(path, 'podman');
  const [registry, rest] = splitRegistry(familiarImageName(image));
  const helper = credHelpers?.[registry];
  if (helper) return fromHelper(helper, registry, env);
  const parts = rest.replace(/[:@].*/, '').split('/');
  if (registry === 'docker.io' && parts.length === 1) parts.unshift('library');
  const stored = Object.entries(auths ?? {});
  for (let count = parts.length; count >= 0; count--) {
    const key = [registry, ...parts.slice(0, count)].join('/');
    const login = decodeStored(auths?.[key]);
    if (login !== undefined) return login;
  }
  // A file that Docker has written has URLs as keys.
  return fromFile(
    Object.fromEntries(stored.filter(([key]) => key.includes('://'))),
    serverOf(image),
  );
}

/** The key must be exactly the server's, and a malformed value is skipped with a warning, as in the docker CLI. */
function fromVariable(server: string, env: NodeJS.ProcessEnv, warn: Warn): Login | undefined {
  const { data } = variableSchema.safeParse(parseJson(env['DOCKER_AUTH_CONFIG']?.trim() || '{}'));
  if (data === undefined)
    warn(
      'DOCKER_AUTH_CONFIG is ignored: it must be {"auths": {"REGISTRY": {"auth": "USER:PASSWORD in base64"}}}',
      'ignored_like_docker',
    );
  const auth = data?.auths?.[server]?.auth;
  return auth === undefined ? undefined : decodeAuth(auth);
}

function readConfig(path: string, program: string): z.output<typeof configSchema> {
  const remedy = `correct it, or remove it and run '${program} login'`;
  const parsed = parseEditedJson(readBytes(path, CONFIG_BYTES_MAX, true));
  if ('error' in parsed)
    throw specError(
      parsed.line ? `${path}:${parsed.line}` : path,
      `malformed (${parsed.error}): ${remedy}`,
    );
  const { data: config } = configSchema.safeParse(parsed.value ?? {});
  if (config === undefined) throw specError(path, `malformed: ${remedy}`);
  return config;
}

function fromConfig(server: string, env: NodeJS.ProcessEnv): Login | undefined {
  const config = readConfig(join(dockerFolder(env), 'config.json'), 'docker');
  const helper = config.credHelpers?.[server] ?? config.credsStore;
  return helper ? fromHelper(helper, server, env) : fromFile(config.auths ?? {}, server);
}

function decodeAuth(auth: string): Login {
  const [username, password] = Buffer.from(auth, 'base64').toString().split(/:(.*)/s);
  return { username, password };
}

function hasUser(auth: string): boolean {
  const { username, password } = decodeAuth(auth);
  return username !== '' && password !== undefined;
}

function fromFile(auths: Readonly<Record<string, Login>>, server: string): Login | undefined {
  const hostOf = (url: string) => url.replace(/^https?:\/\//, '').split('/')[0];
  const stored =
    auths[server] ?? Object.entries(auths).find(([url]) => hostOf(url) === hostOf(server))?.[1];
  return decodeStored(stored);
}

function decodeStored(stored: Login | undefined): Login | undefined {
  const { auth, ...login } = stored ?? {};
  if (!auth) return Object.keys(login).length > 0 ? login : undefined;
  return { ...login, ...decodeAuth(auth) };
}

/** The protocol of docker-credential-helpers. */
function fromHelper(helper: string, server: string, env: NodeJS.ProcessEnv): Login | undefined {
  const tool = `docker-credential-${helper}`;
  const { status, error, stdout, stderr } = spawnSync(tool, ['get'], {
    input: server,
    env,
    encoding: 'utf8',
    timeout: HELPER_TIMEOUT_MS,
  });
  const failed = (why: string) =>
    toolFailed(tool, `${tool} returned no credentials for ${server}: ${why}`);
  if (status === null) throw failed(error?.message ?? 'it was killed');
  if (status !== 0 && stdout.includes('credentials not found')) return undefined;
  if (status !== 0) throw failed(stderr || stdout);
  const { data } = helperSchema.safeParse(parseJson(stdout));
  if (data === undefined) throw failed('its output is malformed');
  return data.Username === '<token>'
    ? { identitytoken: data.Secret }
    : { username: data.Username, password: data.Secret };
}
