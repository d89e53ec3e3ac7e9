/** Short form of an image reference as docker stores it: `docker.io/library/nginx` is `nginx:latest`. */
export function familiarImageName(image: string): string {
  const name = image.replace(/^(index\.)?docker\.io\//, '').replace(/^library\//, '');
  return /[:@]/.test(name.slice(name.lastIndexOf('/') + 1)) ? name : `${name}:latest`;
}

/** Returns `caddy` for `docker.io/library/caddy:2`. */
export const shortImageName = (image: string) =>
  (image.split('@')[0]?.split('/').at(-1) ?? '').split(':')[0] ?? '';

/** Splits `registry:5000/app/web` after its registry, which is Docker Hub unless the first part looks like a host. */
export function splitRegistry(image: string): readonly [registry: string, rest: string] {
  const [, registry = 'docker.io', rest = image] =
    /^(localhost|[^/.:A-Z]*[.:A-Z][^/]*)\/(.*)/.exec(image) ?? [];
  return [registry, rest];
}

const BUILT_IMAGE = /^shoal\.invalid\/[a-z0-9][a-z0-9._-]{0,127}:([0-9a-f]{64})$/;

/** Returns the digest of a built image's configuration, and `undefined` for any other image. */
export function parseBuiltImage(image: string): string | undefined {
  const hex = BUILT_IMAGE.exec(image)?.[1];
  return hex && `sha256:${hex}`;
}

export const isBuiltImage = (image: string): boolean => BUILT_IMAGE.test(image);
