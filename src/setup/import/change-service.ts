import type { ServiceJson, ServiceSpecJson } from '../../cli/client/docker-json.ts';
import type { SwarmApi } from '../../cli/client/swarm-api.ts';
import { CliError } from '../../cli/error.ts';

const WRITE_ATTEMPTS_MAX = 10;

/** Reads a service and writes the spec that `change` returns, unless that is the one it was given. */
export async function changeService(
  api: SwarmApi,
  name: string,
  change: (spec: ServiceSpecJson, service: ServiceJson) => ServiceSpecJson | 'rollback',
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const service = await api.service(name);
    const spec = change(service.Spec, service);
    try {
      if (spec === 'rollback') await api.rollbackService(service);
      else if (spec !== service.Spec) await api.updateService(service, spec);
      return;
    } catch (error) {
      // The orchestrator changes the version of a service too.
      if (attempt === WRITE_ATTEMPTS_MAX || !isOutOfSequence(error)) throw error;
    }
  }
}

const isOutOfSequence = (error: unknown) =>
  error instanceof CliError &&
  error.detail.code === 'CLI_REFUSED' &&
  error.detail.refusal === 'SWARM_OUT_OF_SEQUENCE';
