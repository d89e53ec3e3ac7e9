/** Describes a service as the store will have it, before its spec is written. */
import type { Manager } from '../../../control/index.ts';
import { locateData } from '../../../model/data-location.ts';
import { isPinned } from '../../../model/pins.ts';
import type { ServiceSpec } from '../../../model/service-model.ts';
import { gatherShareFacts } from '../../../model/shared-storage.ts';

export type ServiceStore = Pick<Manager, 'services' | 'pinsOf' | 'nodes' | 'tasksOfService'>;

export function willBePinned(store: ServiceStore, spec: ServiceSpec): boolean {
  const stored = store.services().find((one) => one.spec.name === spec.name);
  const facts = {
    ...gatherShareFacts(store, spec.name, stored?.id),
    services: () => store.services(),
  };
  const lastingData = locateData({ ...stored, spec }, facts);
  return isPinned({ spec, ...(lastingData && { lastingData }) }, facts.pins);
}
