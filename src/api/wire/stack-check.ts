import * as z from 'zod';
import { STACK_CHECK_OBJECTS_MAX } from '../../model/releases.ts';
import { readBlob } from './blob-requests.ts';
import { read } from './fields.ts';
import { readNetworkSpec } from './network-requests.ts';
import { readServiceSpec } from './service-requests.ts';

const entries = z
  .array(z.object({ spec: z.unknown(), auth: z.string().optional() }))
  .max(STACK_CHECK_OBJECTS_MAX)
  .default([]);
const checkBody = z.object({
  networks: entries,
  secrets: entries,
  configs: entries,
  services: entries,
});

export type StackWrites = ReturnType<typeof readStackWrites>;

/** Reads the objects that a deployment would write. Each `spec` is the body of Docker's route for that object. */
export function readStackWrites(body: unknown) {
  const { networks, secrets, configs, services } = read(checkBody, body);
  return {
    networks: networks.map(({ spec }) => readNetworkSpec(spec)),
    secrets: secrets.map(({ spec }) => readBlob(spec).spec),
    configs: configs.map(({ spec }) => readBlob(spec).spec),
    services: services.map(({ spec, auth }) => ({ spec: readServiceSpec(spec), auth })),
  };
}
