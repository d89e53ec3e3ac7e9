/** A site is the set of nodes that have one value of a node label. */
import type { Syntax } from './label-values.ts';
import type { Labels } from './swarm-model.ts';

/** Constraints match only this many characters of a label. */
export const SITE_CHARS_MAX = 127;

export interface Site {
  /** The name of the node label, such as `site`. */
  readonly key: string;
  readonly value: string;
}

/** What a constraint accepts as the name of a label. */
export const isSiteKey = (key: string): boolean => /^[\w.-]{1,128}$/.test(key);

export const isSiteValue = (value: string): boolean =>
  value !== '' &&
  value.length <= SITE_CHARS_MAX &&
  value === value.trim() &&
  !/[\p{Cc}\p{Cs}]/u.test(value);

export const SITE_SYNTAX: Syntax<Site> = {
  wanted: 'a node label with its value, such as site=berlin',
  parse(text) {
    const at = text.indexOf('=');
    const site = { key: text.slice(0, at), value: text.slice(at + 1) };
    return at > 0 && isSiteKey(site.key) && isSiteValue(site.value) ? site : undefined;
  },
};

export const formatSite = ({ key, value }: Site): string => `${key}=${value}`;

/** Values are compared without case, as constraints compare them. */
export const foldSiteValue = (value: string): string => value.toLowerCase();

/** Returns a string that is equal for equal sites. */
export const foldSite = ({ key, value }: Site): string => `${key}=${foldSiteValue(value)}`;

/** @param labels The labels that the managers have given the node, not its engine labels. */
export const isAtSite = (labels: Labels, { key, value }: Site): boolean =>
  Object.hasOwn(labels, key) && foldSiteValue(labels[key] ?? '') === foldSiteValue(value);

/** Returns whether no node can ever be at both sites. */
export const areDisjointSites = (a: Site | undefined, b: Site | undefined): boolean =>
  a !== undefined && a.key === b?.key && foldSiteValue(a.value) !== foldSiteValue(b.value);

/** Returns the constraint that selects the site's nodes. A value that constraints cannot spell becomes a pattern. */
export function constraintOfSite({ key, value }: Site): string {
  if (/^[\w .:-]+$/.test(value)) return `node.labels.${key}==${value}`;
  const escapeUnit = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
  return `node.labels.${key}==/(?i)^${value.replaceAll(/[^\w -]/g, escapeUnit)}$/`;
}

/** Returns the name of a published port in a problem. Sites share a key such as `tcp/80`, so theirs includes the service. */
export const namePort = (key: string, service: { name: string; labels: Labels } | undefined) =>
  service !== undefined && 'shoal.site' in service.labels ? `${key} of ${service.name}` : key;

/** Returns what `namePort` may have returned for a service whose labels are unknown. */
export const listPortNames = (key: string, service: string) => [key, `${key} of ${service}`];
