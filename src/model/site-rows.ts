/** Decides which services and networks concern only one site. The results are folded with `foldSite`. */
import { readLabel } from './labels.ts';
import { foldSite } from './sites.ts';
import type { Labels, NetworkObject } from './swarm-model.ts';

export function siteOfService({ labels }: { readonly labels: Labels }): string | undefined {
  const site = readLabel('shoal.site', labels);
  return site && foldSite(site);
}

/** Every node needs the ingress network, one that it may attach a container to, and the prefixes of all routes. */
export function siteOfNetwork({ spec, routes }: NetworkObject): string | undefined {
  return spec.ingress || spec.attachable || routes !== undefined ? undefined : siteOfService(spec);
}
