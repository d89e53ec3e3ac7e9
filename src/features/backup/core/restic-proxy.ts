import type { HttpProxy } from '../../../base/proxy-variables.ts';
import { parseLocation } from '../../../model/backup/settings.ts';

export interface ResticProxy {
  readonly variables: Readonly<Record<string, string>>;
  /** The forms in which a proxy's error page could quote the login. */
  readonly secrets: readonly string[];
}

export const NO_RESTIC_PROXY: ResticProxy = { variables: {}, secrets: [] };

/** Returns the server of a repository that restic reaches over HTTP. */
export function findEndpoint(repository: string): URL | undefined {
  if (parseLocation(repository)?.kind !== 's3') return undefined;
  const text = repository.replace(/^s3:(?!https?:\/\/)/, 's3:https://').slice('s3:'.length);
  return URL.canParse(text) ? new URL(text) : undefined;
}

/** @param env The agent's environment. restic needs `NO_PROXY` too, because it may address a bucket by its own host name. */
export function describeProxy(
  { url, login }: HttpProxy,
  env: Readonly<Record<string, string | undefined>>,
): ResticProxy {
  const direct = env['NO_PROXY'] || env['no_proxy'] || '';
  return {
    // Go falls back to lower case only for an empty value, and an image or an engine may have set that.
    variables: { HTTPS_PROXY: url, HTTP_PROXY: url, NO_PROXY: direct, no_proxy: direct },
    secrets: login
      ? [
          Buffer.from(login).toString('base64'),
          login,
          encodeURIComponent(login).replace('%3A', ':'),
        ]
      : [],
  };
}
