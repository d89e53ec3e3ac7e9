import {
  LABEL_NAMES,
  LABELS,
  type Label,
  type LabelName,
  type LabelScope,
  ROUTE_LEVEL,
  readLabel,
} from './labels.ts';
import type { Labels } from './swarm-model.ts';

/** A label that an object has, and the feature level that it needs. */
export interface LevelNeed {
  readonly name: LabelName;
  readonly level: number;
}

/** The labels that need a level, with the highest level first. */
const LEVELLED = LABEL_NAMES.flatMap((name) => {
  const label: Label = LABELS[name];
  return label.level === undefined ? [] : { ...label, name, level: label.level };
}).sort((a, b) => b.level - a.level);

function isInUse(label: Label & LevelNeed, scope: LabelScope, labels: Labels): boolean {
  const text = labels[label.name]?.trim();
  return text !== undefined && label.scopes.includes(scope) && !label.olderValues?.includes(text);
}

/**
 * Returns the level that the swarm needs before an object may get these labels.
 *
 * @param stored The object's labels so far. An older release stored any label, so an unchanged one needs nothing.
 */
export function swarmLevelNeed(
  scope: LabelScope,
  labels: Labels,
  stored: Labels = {},
): LevelNeed | undefined {
  return LEVELLED.find(
    (label) => isInUse(label, scope, labels) && labels[label.name] !== stored[label.name],
  );
}

/** Returns the level that a node needs for tasks under these labels. An older node applies the default. */
export function nodeLevelNeed(scope: LabelScope, labels: Labels): LevelNeed | undefined {
  return LEVELLED.find(
    (label) =>
      label.isAppliedByNode === true &&
      isInUse(label, scope, labels) &&
      readLabel(label.name, labels) !== readLabel(label.name),
  );
}

export const PROXY_LABELS = LABEL_NAMES.filter((name) => (LABELS[name] as Label).isAppliedByProxy);

/** Returns the level that the nodes of the HTTP proxy need to serve a service with these labels. */
export function proxyLevelNeed(labels: Labels): LevelNeed | undefined {
  if (labels['shoal.http.host'] === undefined) return undefined;
  const name = PROXY_LABELS.find((one) => readLabel(one, labels) !== readLabel(one));
  return name && { name, level: ROUTE_LEVEL };
}
