import * as z from 'zod';
import { lowerKeywords } from '../../model/labels.ts';
import type { SecretSpec } from '../../model/swarm-model.ts';
import type { BlobUpdate } from '../../model/swarm-requests.ts';
import { labels, optionalObject, read, refuseUnsupported, text } from './fields.ts';

const BASE64 = /^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;

/** Body for a secret or config. The error for `Data` must not contain any of it. */
const blobBody = z.object({
  Name: text,
  Labels: labels.transform(lowerKeywords),
  Data: text.refine((value) => BASE64.test(value), 'expected base64'),
  Driver: optionalObject({ Name: text }),
  Templating: optionalObject({ Name: text, Options: labels }),
});

export function readBlob(body: unknown): { readonly spec: SecretSpec; readonly data: string } {
  const blob = read(blobBody, body);
  refuseUnsupported(
    (blob.Driver?.Name ?? '') !== '',
    'secret drivers are not supported: the swarm stores secrets itself',
  );
  const { Templating: templating } = blob;
  return {
    data: blob.Data,
    spec: {
      name: blob.Name,
      labels: blob.Labels,
      ...(templating != null && {
        templating: { name: templating.Name, options: templating.Options },
      }),
    },
  };
}

/** Without `Data`, the contents are not compared with the stored ones. */
export function readBlobUpdate(body: unknown): BlobUpdate {
  const { Name: name, Labels: wanted, Data: data } = read(blobBody, body);
  return { name, labels: wanted, ...(data !== '' && { data }) };
}
