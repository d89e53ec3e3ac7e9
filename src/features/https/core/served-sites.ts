import { createHash } from 'node:crypto';
import {
  accountsIdOf,
  deriveSites,
  type HttpSite,
  type RoutedService,
} from '../../../model/https/http-routes.ts';

interface Chain {
  readonly chainPem: string;
  readonly accounts?: string | undefined;
}

export interface ServedSite<Certificate = Chain & { readonly keyPem: string }> extends HttpSite {
  readonly certificate: Certificate | undefined;
  /** Maps each path that asks for a password to its lines of `USER:HASH`. Without any the path is closed. */
  readonly accounts: ReadonlyMap<string, string>;
}

const LIMIT_ID = 'only:';

/**
 * Returns the rows that limit a proxy to these names: one that announces the limit, and one for each name. They travel
 * among the certificates, so a node never has a name without its key.
 */
export const limitSitesTo = (hosts: readonly string[]) =>
  ['', ...hosts].map((host) => ({ id: LIMIT_ID + host, chainPem: '', keyPem: '' }));

/** @param certificates The key is the host name. A name keeps its certificate in the store after it stops using it. */
export function listServedSites<Certificate extends Chain>(
  services: Iterable<RoutedService>,
  certificates: ReadonlyMap<string, Certificate>,
): ServedSite<Certificate>[] {
  const isServed = ({ host }: HttpSite) =>
    !certificates.has(LIMIT_ID) || certificates.has(LIMIT_ID + host);
  return deriveSites(services)
    .filter(isServed)
    .map((site) => ({
      ...site,
      certificate: site.owner.certificate === 'none' ? undefined : certificates.get(site.host),
      accounts: new Map(
        site.routes
          .filter(({ auth }) => auth !== undefined)
          .map((route) => [route.path, certificates.get(accountsIdOf(route))?.accounts ?? '']),
      ),
    }));
}

const DIGEST_PARTS = 32;

/** Returns the index of the part of a digest that covers the name. */
export const digestPartOf = (host: string): number =>
  createHash('sha256').update(host).digest().readUInt8(0) % DIGEST_PARTS;

/**
 * A manager compares this with what each node has loaded. It depends on no private key. It has parts, so that a series
 * of new certificates does not keep all other names unconfirmed. Managers and proxies must compute the same digest
 * during an upgrade too, so a new field of a route is absent unless its label is set.
 */
export function digestSites(sites: readonly ServedSite<Chain>[]): string[] {
  const parts = Array.from({ length: DIGEST_PARTS }, () => createHash('sha256'));
  for (const { host, routes, certificate, accounts } of sites)
    parts[digestPartOf(host)]?.update(JSON.stringify([routes, certificate?.chainPem, ...accounts]));
  return parts.map((hash) => hash.digest('base64url').slice(0, 6));
}
