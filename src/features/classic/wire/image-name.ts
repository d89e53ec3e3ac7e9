/** Whether `ref` is a tag, the id, or a prefix of the id of this image. */
export function isImage(
  ref: string,
  { id, tags }: { readonly id: string; readonly tags: readonly string[] },
): boolean {
  const name =
    ref.includes('@') || ref.lastIndexOf(':') > ref.lastIndexOf('/') ? ref : `${ref}:latest`;
  const hex = id.replace(/^sha256:/, '');
  return (
    tags.includes(name) ||
    tags.includes(`docker.io/library/${name}`) ||
    id === ref ||
    (/^[0-9a-f]{4,64}$/.test(ref) && hex.startsWith(ref))
  );
}
