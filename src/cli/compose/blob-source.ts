import { specError } from '../error.js';
import type { ComposeBlob } from './model.js';

export type BlobSource =
  | { readonly kind: 'file'; readonly path: string }
  | { readonly kind: 'environment'; readonly name: string }
  | { readonly kind: 'text'; readonly text: string };

/** Says where the content of a secret or config comes from. @throws CliError CLI_SPEC */
export function sourceOf(blob: ComposeBlob, where: string): BlobSource {
  const sources: BlobSource[] = [];
  if (blob?.file !== undefined) sources.push({ kind: 'file', path: blob.file });
  if (blob?.environment !== undefined)
    sources.push({ kind: 'environment', name: blob.environment });
  if (blob?.content !== undefined) sources.push({ kind: 'text', text: blob.content });
  const [source] = sources;
  if (source === undefined || sources.length > 1)
    throw specError(where, 'exactly one of file, environment, content or external is required');
  return source;
}
