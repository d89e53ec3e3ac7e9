import type { ConfigObject, SecretObject, SecretSpec } from '../../model/swarm-model.js';
import { metaJson } from './go-json.js';

/** Omits the secret's contents. */
export function secretJson({ spec, ...meta }: SecretObject) {
  return { ...metaJson(meta), Spec: specJson(spec) };
}

export function configJson({ spec, data, ...meta }: ConfigObject) {
  const { Templating, ...named } = specJson(spec);
  return {
    ...metaJson(meta),
    Spec: { ...named, Data: data, ...(Templating !== undefined && { Templating }) },
  };
}

function specJson({ name, labels, templating }: SecretSpec): {
  Name: string;
  Labels: object;
  Templating?: object;
} {
  if (templating === undefined) return { Name: name, Labels: labels };
  const { name: engine, options } = templating;
  const Options = Object.keys(options).length === 0 ? {} : { Options: options };
  return { Name: name, Labels: labels, Templating: { Name: engine, ...Options } };
}
