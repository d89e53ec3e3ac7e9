import { runtimeOfImage } from '../../model/host-image.ts';
import { writeReason } from '../../model/task-reasons.ts';
import type { RuntimeKind } from './runtime.ts';

/** The runtime for an image. With `refusal`, this node cannot run it. */
export function chooseRuntime(
  image: string,
  available: ReadonlySet<RuntimeKind>,
): { readonly runtime: RuntimeKind; readonly refusal?: string } {
  const runtime = runtimeOfImage(image);
  if (available.has(runtime)) return { runtime };
  const refusal =
    runtime === 'host'
      ? 'this node cannot run tasks of the image host: the host runtime failed to start'
      : writeReason('needsEngine', { image });
  return { runtime, refusal };
}
