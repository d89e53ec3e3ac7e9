import { EngineClient, type EngineSocket } from './engine-client.ts';
import { EngineEvents } from './engine-events.ts';

/** Docker calls the removal of a volume `destroy`, and Podman `remove`. A plugin brings its volumes with it. */
const FILTERS = {
  type: ['volume', 'plugin'],
  event: ['create', 'destroy', 'remove', 'enable', 'disable'],
};
const ANONYMOUS_VOLUME = /^[0-9a-f]{64}$/;

/**
 * Calls `onChange` whenever the engine's named volumes may have changed, which includes each connection to it.
 *
 * @returns The function that ends the subscription.
 */
export function watchVolumes(socket: EngineSocket, onChange: () => void): () => void {
  const client = new EngineClient(socket);
  const events = new EngineEvents(client, {
    onConnected: onChange,
    onEvent({ id, attributes }) {
      if (attributes['driver'] !== 'local' || !ANONYMOUS_VOLUME.test(id)) onChange();
    },
  });
  events.start(FILTERS);
  return () => {
    events.close();
    client.close();
  };
}
