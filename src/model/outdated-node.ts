/**
 * What `status`, alerts and `node ls` say about a node whose release the managers no longer serve.
 *
 * @param ref The node's name or id, as a command takes it.
 */
export const describeOutdatedNode = (
  name: string,
  ref: string,
  version: string,
): { readonly text: string; readonly remedy: string } => ({
  text: `${name} runs ${version.split('+')[0]}: its tasks keep running, but get no updates`,
  remedy: `run 'shoal node upgrade ${ref}', which restarts its tasks once`,
});
