import { SHARERS_PER_SERVICE_MAX } from '../../model/pins.ts';
import { NAMESPACE_LABEL, type ServiceSpec } from '../../model/service-model.ts';

/**
 * Infers which services are in the file of a `docker stack deploy`, which never sends the file itself.
 *
 * That command lists the stack's services by label, and then creates or updates every service of the file, changed or
 * not, over the same keep-alive connection. Other commands inspect a service before they update it, which ends the
 * sequence, so a proxy that reuses the connection does not add their writes to the file.
 */
export class StackFiles {
  readonly #open = new WeakMap<object, { readonly label: string; readonly written: Set<string> }>();

  /** @param labels The label filters if the request lists services; none if it inspects one. */
  onRead(connection: object, labels: readonly string[] = []): void {
    const [label] = labels;
    if (label === undefined || labels.length > 1) this.#open.delete(connection);
    else this.#open.set(connection, { label, written: new Set() });
  }

  /** Returns the file's services with mounts that were written so far, or `undefined` outside such a deployment. */
  listWritten(connection: object, spec: ServiceSpec): string[] | undefined {
    const written = this.#find(connection, spec);
    return written && [...written];
  }

  onWritten(connection: object, spec: ServiceSpec): void {
    const written = this.#find(connection, spec);
    if (written && spec.task.container.mounts?.length && written.size < SHARERS_PER_SERVICE_MAX)
      written.add(spec.name);
  }

  #find(connection: object, { labels }: ServiceSpec) {
    const file = this.#open.get(connection);
    return file?.label === `${NAMESPACE_LABEL}=${labels[NAMESPACE_LABEL]}`
      ? file.written
      : undefined;
  }
}
