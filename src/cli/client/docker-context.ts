// This file reads where the docker CLI would connect, from the files that `docker context` writes.

import { existsSync, readdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import { parseJson } from '../../base/json.ts';
import { nearestWord } from '../../base/nearest-word.ts';
import { usage } from '../error.ts';

export interface TlsFiles {
  /** The folder may hold `ca.pem`, `cert.pem` and `key.pem`. */
  readonly folder: string;
  readonly verifies: boolean;
}

interface ContextJson {
  readonly Name?: unknown;
  readonly Endpoints?: { readonly docker?: { Host?: unknown; SkipTLSVerify?: unknown } };
}

export const dockerFolder = (env: NodeJS.ProcessEnv): string =>
  env['DOCKER_CONFIG'] || join(homedir(), '.docker');

/** Like the docker CLI, this goes on without a file that it cannot read. */
const readJson = <Value>(path: string) => parseJson(readOrEmpty(path)) as Value | undefined;

export function readCurrentContext(env: NodeJS.ProcessEnv): string | undefined {
  const config = readJson<{ currentContext?: unknown }>(join(dockerFolder(env), 'config.json'));
  const name = config?.currentContext;
  return typeof name === 'string' && name !== '' ? name : undefined;
}

/** @throws CliError CLI_USAGE if there is no such context. */
export function readContext(name: string, env: NodeJS.ProcessEnv) {
  const store = join(dockerFolder(env), 'contexts');
  const ids = existsSync(join(store, 'meta')) ? readdirSync(join(store, 'meta')) : [];
  const all = ids.map((id) => ({
    ...readJson<ContextJson>(join(store, 'meta', id, 'meta.json')),
    folder: join(store, 'tls', id, 'docker'),
  }));
  const found = all.find(({ Name }) => Name === name);
  if (found === undefined) {
    const names = all.flatMap(({ Name }) => (typeof Name === 'string' ? Name : []));
    const nearest = nearestWord(name, names);
    const remedy = nearest === undefined ? "see 'docker context ls'" : `did you mean ${nearest}?`;
    throw usage(`docker has no context '${name}': ${remedy}`);
  }
  const { Host = '', SkipTLSVerify } = found.Endpoints?.docker ?? {};
  const tls = { folder: found.folder, verifies: SkipTLSVerify !== true };
  return { host: String(Host), tls: existsSync(tls.folder) || !tls.verifies ? tls : undefined };
}

/** Any value that is not empty turns a variable on, as it does for docker. */
export function tlsOfVariables(env: NodeJS.ProcessEnv): TlsFiles | undefined {
  const verifies = Boolean(env['DOCKER_TLS_VERIFY']);
  if (!verifies && !env['DOCKER_TLS']) return undefined;
  return { folder: env['DOCKER_CERT_PATH'] || dockerFolder(env), verifies };
}
