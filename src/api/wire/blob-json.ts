import type { ConfigObject, SecretObject, SecretSpec } from '../../model/swarm-model.ts';
import { metaJson, orAbsent } from './go-json.ts';

/** Omits the secret's contents. */
export function secretJson({ spec, ...meta }: SecretObject) {
  const Spec = { Name: spec.name, Labels: spec.labels, Templating: templatingJson(spec) };
  return { ...metaJson(meta), Spec };
}

export function configJson({ spec, data, ...meta }: ConfigObject) {
  const Spec = {
    Name: spec.name,
    Labels: spec.labels,
    Data: data,
    Templating: templatingJson(spec),
  };
  return { ...metaJson(meta), Spec };
}

const templatingJson = ({ templating }: SecretSpec) =>
  templating && { Name: templating.name, Options: orAbsent(templating.options) };
