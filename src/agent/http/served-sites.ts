import { createHash } from 'node:crypto';
import { deriveSites, type RoutedService, type Site } from '../../base/http-routes.js';

interface Chain {
  readonly chainPem: string;
}

export interface ServedSite<Certificate = Chain & { readonly keyPem: string }> extends Site {
  readonly certificate: Certificate | undefined;
}

/** @param certificates The key is the host name. A name keeps its certificate in the store after it stops using it. */
export function listServedSites<Certificate>(
  services: Iterable<RoutedService>,
  certificates: ReadonlyMap<string, Certificate>,
): ServedSite<Certificate>[] {
  return deriveSites(services).map((site) => ({
    ...site,
    certificate: site.owner.certificate === 'none' ? undefined : certificates.get(site.host),
  }));
}

/** A manager compares this with what each node has loaded. It depends on no private key. */
export function digestSites(sites: readonly ServedSite<Chain>[]): string {
  const hash = createHash('sha256');
  for (const { routes, certificate } of sites)
    hash.update(JSON.stringify([routes, certificate?.chainPem]));
  return hash.digest('hex').slice(0, 32);
}
