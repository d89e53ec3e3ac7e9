import type { Warn } from '../../model/warnings.ts';
import type { Json } from '../client/docker-json.ts';
import { specError } from '../error.ts';
import type { ComposeService } from './model.ts';
import { fieldsIfAny } from './spec-parts.ts';
import { DECIMAL, parseBytes } from './units.ts';

type Amount = string | number | null | undefined;
type Parse = (text: string, where: string) => number;

const parseCpus: Parse = (text, where) => {
  if (!DECIMAL.test(text)) throw specError(where, `invalid number '${text}': use for example 0.5`);
  return Math.round(Number(text) * 1e9);
};

/** -1 is unlimited, as 0 is. */
const parseMemory: Parse = (text, where) => (text === '-1' ? 0 : parseBytes(text, where));

/** Converts `deploy.resources`, and the keys of the service that mean the same. @param where Path of the service. */
export function convertResources(service: ComposeService, where: string, warn: Warn): Json {
  const { limits, reservations } = service.deploy?.resources ?? {};
  const read = (key: string, amount: Amount, parse: Parse) =>
    amount == null ? undefined : parse(String(amount), `${where}.${key}`);
  const either = (
    key: string,
    amount: Amount,
    ownKey: 'cpus' | 'mem_limit' | 'mem_reservation' | 'pids_limit',
    parse: Parse,
  ) => {
    const preferred = read(`deploy.resources.${key}`, amount, parse);
    const own = read(ownKey, service[ownKey], parse);
    if (own !== undefined && own !== (preferred ?? own))
      warn(`${where}.${ownKey} is ignored: deploy.resources.${key} applies`, 'no_meaning');
    return preferred ?? own;
  };
  const memoryBytes = either('limits.memory', limits?.memory, 'mem_limit', parseMemory);
  const generic = reservations?.generic_resources?.map(
    ({ discrete_resource_spec: { kind, value } }) => ({
      DiscreteResourceSpec: { Kind: kind, Value: value },
    }),
  );
  const resources = fieldsIfAny({
    Limits: fieldsIfAny({
      NanoCPUs: either('limits.cpus', limits?.cpus, 'cpus', parseCpus),
      MemoryBytes: memoryBytes,
      Pids: either('limits.pids', limits?.pids, 'pids_limit', Number),
    }),
    Reservations: fieldsIfAny({
      NanoCPUs: read('deploy.resources.reservations.cpus', reservations?.cpus, parseCpus),
      MemoryBytes: either(
        'reservations.memory',
        reservations?.memory,
        'mem_reservation',
        parseMemory,
      ),
      GenericResources: generic?.length ? generic : undefined,
    }),
    SwapBytes: swapBytes(service.memswap_limit ?? '0', memoryBytes, `${where}.memswap_limit`, warn),
    MemorySwappiness: service.mem_swappiness,
  });
  return resources ?? {};
}

/** `memswap_limit` counts memory and swap, the API only swap; -1 is unlimited in both. */
function swapBytes(
  limit: string,
  memoryBytes: number | undefined,
  where: string,
  warn: Warn,
): number | undefined {
  const totalBytes = limit === '-1' ? -1 : parseBytes(limit, where);
  if (totalBytes === 0) return undefined;
  if (!memoryBytes) {
    warn(`${where} is ignored: set mem_limit or deploy.resources.limits.memory`, 'no_meaning');
    return undefined;
  }
  if (totalBytes === -1) return -1;
  if (totalBytes < memoryBytes)
    throw specError(
      where,
      'is below the memory limit, but counts memory and swap together: use at least the memory limit',
    );
  return totalBytes - memoryBytes;
}
