import type { ContainerSpec, TaskObject } from '../../model/service-model.ts';
import type { ConfigId, SecretId } from '../../model/swarm-model.ts';
import { expandTemplate, RedactableError } from '../../model/template-dialect.ts';
import { type TemplateNode, templateContext, withErrorContext } from '../../model/templates.ts';

/** A secret or config. */
interface Blob {
  readonly templating?: { readonly name: string };
  readonly data: Uint8Array;
}

export interface Blobs {
  readonly secrets: ReadonlyMap<SecretId, Blob>;
  readonly configs: ReadonlyMap<ConfigId, Blob>;
}

/** Size limit of an expanded secret or config; equals that of one without a template. */
const PAYLOAD_BYTES_MAX = 1_024_000;

/**
 * Returns the secrets and configs of a task, with their templates expanded.
 *
 * @throws Error if one is missing or its template is invalid.
 */
export function expandBlobs(
  task: TaskObject,
  container: ContainerSpec,
  node: TemplateNode,
  blobs: Blobs,
): { readonly secrets: Map<SecretId, Uint8Array>; readonly configs: Map<ConfigId, Uint8Array> } {
  const context = templateContext(task, node);
  const { secrets = [], configs = [], env = [] } = container;
  // The first entry of a name wins.
  const secretFiles = new Map(
    secrets.toReversed().map((s) => [s.file?.name, blobs.secrets.get(s.secretId)]),
  );
  const configFiles = new Map(
    configs.toReversed().map((c) => [c.file?.name, blobs.configs.get(c.configId)]),
  );
  const variables = new Map(
    env
      .filter((entry) => entry.includes('='))
      .reverse()
      .map((entry) => [entry.split('=', 1)[0], entry]),
  );
  const lookups = {
    secret: (name: string) => textNamed('secret', name, secretFiles),
    config: (name: string) => textNamed('config', name, configFiles),
    env: (name: string) => variables.get(name)?.slice(name.length + 1) ?? '',
  };
  const expand = (kind: string, name: string, blob: Blob | undefined): Uint8Array => {
    if (blob === undefined) throw new Error(`${kind} ${name} is missing`);
    const { templating, data } = blob;
    if (templating === undefined || templating.name === '') return data;
    if (templating.name !== 'golang')
      throw new Error(`${kind} ${name}: no such template driver: ${templating.name}`);
    return withErrorContext(`failed to expand templated ${kind} ${name}`, () => {
      const bytes = Buffer.from(
        expandTemplate(Buffer.from(data).toString('utf8'), context, { lookups }),
      );
      if (bytes.length > PAYLOAD_BYTES_MAX)
        throw new Error(`larger than ${PAYLOAD_BYTES_MAX} bytes`);
      return new Uint8Array(bytes);
    });
  };
  return {
    secrets: new Map(
      secrets.map((s) => [
        s.secretId,
        expand('secret', s.secretName, blobs.secrets.get(s.secretId)),
      ]),
    ),
    configs: new Map(
      configs.map((c) => [
        c.configId,
        expand('config', c.configName, blobs.configs.get(c.configId)),
      ]),
    ),
  };
}

/** The secret or config with this file name. Its own template is not expanded, to prevent recursion. */
function textNamed(
  kind: string,
  name: string,
  files: ReadonlyMap<string | undefined, Blob | undefined>,
): string {
  const found = files.get(name);
  if (found === undefined)
    throw new RedactableError((quote) => `${kind} target ${quote(name)} not found`);
  return Buffer.from(found.data).toString('utf8');
}
