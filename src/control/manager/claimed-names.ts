import { listNetworks } from '../../model/service-model.ts';
import { isUntrusted } from '../../model/untrusted.ts';
import type { ReadonlyState } from '../store/index.ts';
import type { KeyedAttachment } from '../wire/model.ts';

/**
 * Returns whether an untrusted node has given its attachment the name or alias of a service on that network. This only
 * informs the operator: the resolvers protect every form of the name, also of a service that is created later.
 */
export function claimsServiceName(state: ReadonlyState, row: KeyedAttachment): boolean {
  if (!isUntrusted(state.row('node', row.nodeId))) return false;
  const claimed = new Set([row.name, ...row.aliases].map((name) => name.toLowerCase()));
  return [...state.rows('service')].some(({ spec }) =>
    listNetworks(spec)
      .flatMap(({ target, aliases = [] }) =>
        target === row.networkId ? [spec.name, ...aliases] : [],
      )
      .some((name) => claimed.has(name.toLowerCase())),
  );
}
