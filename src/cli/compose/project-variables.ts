/** Chooses the env files for interpolation, by the rules of docker compose. */
import { type EnvFileReading, readVariables } from './env-file.ts';
import { resolved, type Variables } from './interpolate.ts';

export interface VariableSources {
  readonly env: NodeJS.ProcessEnv;
  /** These take precedence over `env`. */
  readonly overrides?: Variables;
  /** `--env-file`. Default: those of `COMPOSE_ENV_FILES`, or else `.env`. */
  readonly envFiles?: readonly string[] | undefined;
}

/** @param directories Where to look for `.env`. Earlier ones take precedence, and the shell over all. */
export function readProjectVariables(
  directories: readonly string[],
  { env, envFiles, overrides }: VariableSources,
  reading: EnvFileReading,
): Variables {
  const shell: Variables = (name) =>
    overrides?.(name) ?? (Object.hasOwn(env, name) ? env[name] : undefined);
  const listed = envFiles ?? shell('COMPOSE_ENV_FILES')?.split(',').filter(Boolean) ?? [];
  if (listed.length > 0) return readVariables('.', listed, shell, reading);
  if (disablesEnvFile(shell, reading)) return shell;
  const variables = new Set(directories)
    .values()
    .reduce<Variables>(
      (outer, directory) => readVariables(directory, undefined, outer, reading),
      shell,
    );
  // A `.env` can also disable itself.
  return disablesEnvFile(variables, reading) ? shell : variables;
}

function disablesEnvFile(variables: Variables, { warn }: EnvFileReading): boolean {
  const value = resolved(variables)('COMPOSE_DISABLE_ENV_FILE') || 'false';
  if (/^(?:1|t|true)$/i.test(value)) return true;
  if (!/^(?:0|f|false)$/i.test(value))
    warn(
      `COMPOSE_DISABLE_ENV_FILE is ignored: it must be true or false, not '${value}'`,
      'ignored_like_docker',
    );
  return false;
}
