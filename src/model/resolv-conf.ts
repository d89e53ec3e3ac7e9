/** The `resolv.conf` of namespaces on overlays, resolv.conf(5). */

/** The address of the overlays' resolver. On a user-defined network, Docker diverts its queries to its own resolver. */
export const NAME_SERVER_ADDRESS = '127.0.0.11';
/** In a user's container the overlays' resolver also listens here, so that it and Docker's can ask each other. */
export const SECOND_NAME_SERVER_ADDRESS = '127.0.0.12';

/**
 * As in the C library, the last `search` or `domain` line counts. systemd-resolved writes `search .` for an empty list.
 */
export function parseSearchDomains(resolvConf: string): string[] {
  const [keyword, ...words] =
    resolvConf
      .split('\n')
      .filter((line) => /^(?:search|domain)[ \t]+\S/.test(line))
      .at(-1)
      ?.split(/[#;]/, 1)[0]
      ?.trim()
      .split(/\s+/) ?? [];
  return (keyword === 'domain' ? words.slice(0, 1) : words).filter((one) => one !== '.');
}

/** Returns the line that gives another file the search domains of this one, or no line if it has none. */
export function searchLines(resolvConf: string): string[] {
  const domains = parseSearchDomains(resolvConf);
  return domains.length === 0 ? [] : [`search ${domains.join(' ')}`];
}

/**
 * Returns a file that names the overlays' resolver, and keeps the search domains of the file that it replaces. With
 * `ndots:0` a name is first tried as it is, so a service wins over a host of the same name in a search domain. musl then
 * ignores the domains, so the resolver applies them too (dataplane/names/io/search-domains.ts).
 */
export function overlayResolvConf(replaced: string): string {
  return [
    `nameserver ${NAME_SERVER_ADDRESS}`,
    ...searchLines(replaced),
    'options ndots:0',
    '',
  ].join('\n');
}

/** Returns a container's file with the overlays' resolver in place of the engine's servers. */
export function withSecondNameServer(resolvConf: string): string {
  const options = resolvConf.split('\n').flatMap((line) => {
    const [keyword, ...words] = line.trim().split(/\s+/);
    return keyword === 'options' ? words : [];
  });
  return [
    `nameserver ${SECOND_NAME_SERVER_ADDRESS}`,
    ...searchLines(resolvConf),
    `options ${resolverOptions(options).join(' ')}`,
    '',
  ].join('\n');
}

/** Names without a dot are tried before the search domains, as in Docker, unless the user sets `ndots`. */
export const resolverOptions = (options: readonly string[]): readonly string[] =>
  options.some((one) => one.startsWith('ndots:')) ? options : [...options, 'ndots:0'];
