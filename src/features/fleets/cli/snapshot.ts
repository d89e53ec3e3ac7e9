import { groupBy } from '../../../base/collections.ts';
import type { ServiceJson } from '../../../cli/client/docker-json.ts';
import type { SwarmApi } from '../../../cli/client/swarm-api.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';

/** The swarm's services at one moment. Listing them for each site would take quadratic time. */
export class SwarmSnapshot {
  readonly #api: SwarmApi;
  readonly #byStack: ReadonlyMap<string | undefined, readonly ServiceJson[]>;
  /** What an instance can conflict with. Sites share no ports, but they do share hostnames and networks. */
  readonly #rivals: readonly ServiceJson[];

  constructor(api: SwarmApi, fleet: string, all: readonly ServiceJson[]) {
    this.#api = api;
    this.#byStack = groupBy(all, ({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL]);
    this.#rivals = all.filter(
      ({ Spec: { Labels: labels = {} } }) =>
        labels['shoal.fleet'] !== fleet || 'shoal.http.host' in labels || 'shoal.vip' in labels,
    );
  }

  servicesOf(stack: string): readonly ServiceJson[] {
    return this.#byStack.get(stack) ?? [];
  }

  /** @param isLive The stack's own services are read anew each time, as a deployment needs them. */
  apiFor(stack: string, isLive: boolean): SwarmApi {
    const listAll = async () => [
      ...this.#rivals.filter(({ Spec }) => Spec.Labels?.[NAMESPACE_LABEL] !== stack),
      ...(isLive ? await this.#api.services(stack) : this.servicesOf(stack)),
    ];
    return this.#api.with({ listAll });
  }
}
