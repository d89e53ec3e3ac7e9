import { lowerKeywords } from '../../model/labels.ts';
import { NAMESPACE_LABEL } from '../../model/service-model.ts';
import type { Warn } from '../../model/warnings.ts';

export interface ConvertContext {
  readonly stack: string;
  /** Base of relative paths. */
  readonly folder: string;
  readonly home: string;
  /** Services that have both `image` and `build` are built too. */
  readonly buildsAll?: boolean;
  readonly warn: Warn;
}

/** A top-level network, volume, secret or config. */
interface Definition {
  readonly name?: string | undefined;
  readonly external?: boolean | { readonly name: string } | undefined;
}

/** An empty name counts as absent. @param key Name in the compose file. */
export function nameInSwarm(
  stack: string,
  key: string,
  definition: Definition | null | undefined,
): string {
  const { name, external } = definition ?? {};
  return declaredName(definition) || name || (external ? key : `${stack}_${key}`);
}

export function declaredName(definition: Definition | null | undefined): string | undefined {
  return typeof definition?.external === 'object' ? definition.external.name : definition?.name;
}

type Mapping = Readonly<Record<string, string | null>> | undefined;

/** Keys without a value get an empty one. */
export function labelsOf(labels: Mapping): Record<string, string> {
  return Object.fromEntries(Object.entries(labels ?? {}).map(([key, value]) => [key, value ?? '']));
}

export function stackLabels(stack: string, labels: Mapping): Record<string, string> {
  return { ...lowerKeywords(labelsOf(labels)), [NAMESPACE_LABEL]: stack };
}
